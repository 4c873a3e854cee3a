"""One process in the conformance tests, as specified in `xtask/src/workers/program.rs`."""

import os
import time
from concurrent.futures import ThreadPoolExecutor

import conformance_shared as shared
from conformance_shared import POLL_SECONDS, name, note, options, role, seconds

import flin

client = flin.Client.from_url(os.environ["FLIN_URL"], timeout=seconds("call_timeout_ms") or 30)
queue = client.queue(name)
topic = client.topic(f"{name}-events")


def wait(job: flin.Job, gate: str) -> None:
    announced = False
    while not os.path.exists(gate):
        if job.lost.wait(POLL_SECONDS):
            note("lost", job.lost_reason)
            raise RuntimeError("the job is lost")
        if job.stopping.is_set() and not announced:
            note("stopping")
            announced = True


def run(job: flin.Job) -> None:
    action, argument = shared.start_job(job)
    if action in ("sleep", "block"):
        time.sleep(int(argument) / 1000)
    elif action == "wait":
        wait(job, argument)

    note("done", job.payload.decode(), job.id)


def work() -> None:
    queue.work(run, **shared.worker_options())


def read(entry: flin.Entry) -> None:
    shared.note_entry(entry)
    while shared.must_wait(entry):
        time.sleep(POLL_SECONDS)


def consume() -> None:
    topic.consume("readers", read)


def produce() -> None:
    for number, group, headers in shared.items_to_produce():
        queue.push(str(number), group=group, headers=headers)
        topic.publish(group, {"number": number})
        time.sleep(seconds("pause_ms") or 0)


def publish() -> None:
    with ThreadPoolExecutor(64) as threads:
        list(
            threads.map(
                lambda number: topic.publish("", {"number": number}), range(int(options["count"]))
            )
        )


def compact() -> None:
    topic.create(1, compact=True)
    topic.publish_many([("gold", {"number": 70}), ("silver", {"number": 1})])
    topic.publish("gold", {"number": 71})
    topic.delete_key("silver")


def manage() -> None:
    note("add", queue.add("first", id="ada", unique=True).outcome)
    note("add", queue.add("second", id="ada", unique=True).outcome)
    note("add", queue.add("third", id="ada", replace=True, delay=3600).outcome)
    if found := queue.find("ada"):
        note("find", found.state, found.payload.decode())
    note("cancel", int(queue.cancel("ada")))
    note("cancel", int(queue.cancel("ada")))
    if not queue.find("ada"):
        note("find", "nothing")

    note("remove", int(queue.remove(queue.add("fourth", id="eve").number)))
    note("add", queue.add("fifth", id="eve").outcome)

    results = queue.push_many(shared.batch_with_duplicates())
    note("many", len(results), sum(result.outcome == "added" for result in results))
    queue.pause()
    note("ready", queue.lengths().ready)


roles = [work, consume, produce, publish, compact, manage]
with client:
    {function.__name__: function for function in roles}[role]()
