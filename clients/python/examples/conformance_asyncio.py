"""The asyncio version of `conformance.py`."""

import asyncio
import os
import sys
import time

import flin.asyncio

role, name, process, *arguments = sys.argv[1:]
options = dict(argument.split("=", 1) for argument in arguments)


def seconds(option: str) -> float | None:
    return int(options[option]) / 1000 if option in options else None


client = flin.asyncio.Client.from_url(os.environ["FLIN_URL"], timeout=seconds("call_timeout_ms") or 30)
queue = client.queue(name)
topic = client.topic(f"{name}-events")


def note(*words: object) -> None:
    line = " ".join(map(str, [time.time_ns() // 1_000_000, process, *words]))
    os.write(1, f"{line}\n".encode())


async def wait(job: flin.asyncio.Job, gate: str) -> None:
    announced = False
    try:
        while not os.path.exists(gate):
            await asyncio.sleep(0.02)
            if job.stopping.is_set() and not announced:
                note("stopping")
                announced = True
    except asyncio.CancelledError:
        note("lost", job.lost_reason)
        raise


async def run(job: flin.asyncio.Job) -> None:
    action, argument = job.headers[b"do"].decode().split(" ", 1)
    note("start", job.payload.decode(), job.id)

    if action == "sleep":
        await asyncio.sleep(int(argument) / 1000)
    elif action == "block":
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
        await wait(job, argument)

    note("done", job.payload.decode(), job.id)


async def work() -> None:
    await queue.work(
        run,
        concurrency=int(options.get("concurrency", 1)),
        lease=seconds("lease_ms"),
        timeout=seconds("timeout_ms"),
        shutdown_timeout=seconds("shutdown_timeout_ms"),
        signals=False if options.get("signals") == "off" else None,
    )


async def read(entry: flin.Entry) -> None:
    key = entry.key.decode() if entry.key else "-"
    if entry.deleted:
        note("deleted", key)
        return

    note("entry", key, entry.fields[b"number"].decode())
    while b"wait" in entry.fields and not os.path.exists(entry.fields[b"wait"]):
        await asyncio.sleep(0.02)


async def consume() -> None:
    await topic.consume("readers", read)


async def produce() -> None:
    number = 0
    while number < int(options["count"]) or not os.path.exists(options["until"]):
        group = str(number % 10)
        await queue.push(
            str(number), group=group, headers={"do": "fail 1" if number % 97 == 7 else "sleep 20"}
        )
        await topic.publish(group, {"number": number})
        await asyncio.sleep(seconds("pause_ms") or 0)
        number += 1
    note("produced", number)


async def publish() -> None:
    await asyncio.gather(*(topic.publish("", {"number": number}) for number in range(int(options["count"]))))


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

    results = await queue.push_many(flin.Message("many", id=str(number % 1200)) for number in range(1500))
    note("many", len(results), sum(result.outcome == "added" for result in results))
    await queue.pause()
    note("ready", (await queue.lengths()).ready)


async def main() -> None:
    roles = [work, consume, produce, publish, compact, manage]
    async with client:
        await {function.__name__: function for function in roles}[role]()


asyncio.run(main())
