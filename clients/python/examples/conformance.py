"""One process in the conformance tests, as specified in `xtask/src/workers/program.rs`."""

import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import flin

role, name, process, *arguments = sys.argv[1:]
options = dict(argument.split("=", 1) for argument in arguments)


def seconds(option: str) -> float | None:
    return int(options[option]) / 1000 if option in options else None


client = flin.Client.from_url(os.environ["FLIN_URL"], timeout=seconds("call_timeout_ms") or 30)
queue = client.queue(name)
topic = client.topic(f"{name}-events")


def note(*words: object) -> None:
    line = " ".join(map(str, [time.time_ns() // 1_000_000, process, *words]))
    os.write(1, f"{line}\n".encode())


def wait(job: flin.Job, gate: str) -> None:
    announced = False
    while not os.path.exists(gate):
        if job.lost.wait(0.02):
            note("lost", job.lost_reason)
            raise RuntimeError("the job is lost")
        if job.stopping.is_set() and not announced:
            note("stopping")
            announced = True


def run(job: flin.Job) -> None:
    action, argument = job.headers[b"do"].decode().split(" ", 1)
    note("start", job.payload.decode(), job.id)

    if action in ("sleep", "block"):
        time.sleep(int(argument) / 1000)
    elif action == "fail" and job.deliveries <= int(argument):
        raise RuntimeError("not this time")
    elif action == "postpone" and job.deliveries <= int(argument):
        raise flin.RetryAfter(0.2)
    elif action == "reject":
        raise flin.Permanent(argument)
    elif action == "need":
        os.stat(argument)
    elif action == "wait":
        wait(job, argument)

    note("done", job.payload.decode(), job.id)


def work() -> None:
    queue.work(
        run,
        concurrency=int(options.get("concurrency", 1)),
        lease=seconds("lease_ms"),
        timeout=seconds("timeout_ms"),
        shutdown_timeout=seconds("shutdown_timeout_ms"),
        signals=False if options.get("signals") == "off" else None,
    )


def read(entry: flin.Entry) -> None:
    key = entry.key.decode() if entry.key else "-"
    if entry.deleted:
        note("deleted", key)
        return

    note("entry", key, entry.fields[b"number"].decode())
    while b"wait" in entry.fields and not os.path.exists(entry.fields[b"wait"]):
        time.sleep(0.02)


def consume() -> None:
    topic.consume("readers", read)


def produce() -> None:
    number = 0
    while number < int(options["count"]) or not os.path.exists(options["until"]):
        group = str(number % 10)
        queue.push(str(number), group=group, headers={"do": "fail 1" if number % 97 == 7 else "sleep 20"})
        topic.publish(group, {"number": number})
        time.sleep(seconds("pause_ms") or 0)
        number += 1
    note("produced", number)


def publish() -> None:
    with ThreadPoolExecutor(64) as threads:
        list(threads.map(lambda number: topic.publish("", {"number": number}), range(int(options["count"]))))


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

    results = queue.push_many(flin.Message("many", id=str(number % 1200)) for number in range(1500))
    note("many", len(results), sum(result.outcome == "added" for result in results))
    queue.pause()
    note("ready", queue.lengths().ready)


roles = [work, consume, produce, publish, compact, manage]
with client:
    {function.__name__: function for function in roles}[role]()
