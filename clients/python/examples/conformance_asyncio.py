"""The asyncio version of `conformance.py`."""

import asyncio
import os
import time

import conformance_shared as shared
from conformance_shared import POLL_SECONDS, name, note, options, role, seconds

import flin.asyncio

client = flin.asyncio.Client.from_url(
    os.environ["FLIN_URL"], timeout=seconds("call_timeout_ms") or 30
)
queue = client.queue(name)
topic = client.topic(f"{name}-events")


async def wait(job: flin.asyncio.Job, gate: str) -> None:
    announced = False
    try:
        while not os.path.exists(gate):
            await asyncio.sleep(POLL_SECONDS)
            if job.stopping.is_set() and not announced:
                note("stopping")
                announced = True
    except asyncio.CancelledError:
        note("lost", job.lost_reason)
        raise


async def run(job: flin.asyncio.Job) -> None:
    action, argument = shared.start_job(job)
    if action == "sleep":
        await asyncio.sleep(int(argument) / 1000)
    elif action == "block":
        time.sleep(int(argument) / 1000)
    elif action == "wait":
        await wait(job, argument)

    note("done", job.payload.decode(), job.id)


async def work() -> None:
    await queue.work(run, **shared.worker_options())


async def read(entry: flin.Entry) -> None:
    shared.note_entry(entry)
    while shared.must_wait(entry):
        await asyncio.sleep(POLL_SECONDS)


async def consume() -> None:
    await topic.consume("readers", read)


async def produce() -> None:
    for number, group, headers in shared.items_to_produce():
        await queue.push(str(number), group=group, headers=headers)
        await topic.publish(group, {"number": number})
        await asyncio.sleep(seconds("pause_ms") or 0)


async def publish() -> None:
    await asyncio.gather(
        *(topic.publish("", {"number": number}) for number in range(int(options["count"])))
    )


async def compact() -> None:
    await topic.create(1, compact=True)
    await topic.publish_many([("gold", {"number": 70}), ("silver", {"number": 1})])
    await topic.publish("gold", {"number": 71})
    await topic.delete_key("silver")


async def manage() -> None:
    note("add", (await queue.add("first", id="ada", unique=True)).outcome)
    note("add", (await queue.add("second", id="ada", unique=True)).outcome)
    note("add", (await queue.add("third", id="ada", replace=True, delay=3600)).outcome)
    if found := await queue.find("ada"):
        note("find", found.state, found.payload.decode())
    note("cancel", int(await queue.cancel("ada")))
    note("cancel", int(await queue.cancel("ada")))
    if not await queue.find("ada"):
        note("find", "nothing")

    note("remove", int(await queue.remove((await queue.add("fourth", id="eve")).number)))
    note("add", (await queue.add("fifth", id="eve")).outcome)

    results = await queue.push_many(shared.batch_with_duplicates())
    note("many", len(results), sum(result.outcome == "added" for result in results))
    await queue.pause()
    note("ready", (await queue.lengths()).ready)


async def main() -> None:
    roles = [work, consume, produce, publish, compact, manage]
    async with client:
        await {function.__name__: function for function in roles}[role]()


asyncio.run(main())
