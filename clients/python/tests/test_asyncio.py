import asyncio
import time
from collections.abc import Callable
from typing import Any

import pytest
import redis
from harness import URL, Relay

import flin.asyncio


def test_concurrent_publications_share_requests_and_survive_a_lost_reply(
    name: str, relay: Relay, node: Callable[..., Any]
) -> None:
    async def main() -> None:
        async with flin.asyncio.Client.from_url(relay.url) as client:
            await client.topic(name).create(1)
            relay.lose_reply_to = b"T.MPUBLISH"
            await asyncio.gather(
                *(client.topic(name).publish("a", {"n": number}) for number in range(1500))
            )

    asyncio.run(main())

    assert [int(fields[b"n"]) for _, fields in node("XRANGE", f"{name}[0]", "-", "+")] == list(
        range(1500)
    )
    assert relay.count(b"T.MPUBLISH") == 3


def test_rejected_entry_does_not_fail_its_neighbours(
    name: str, relay: Relay, node: Callable[..., Any]
) -> None:
    relay.reject = lambda request: b"-ERR bad entry\r\n" if b"poison" in request else None

    async def main() -> list[Any]:
        async with flin.asyncio.Client.from_url(relay.url) as client:
            topic = client.topic(name)
            await topic.create(1)
            calls = [topic.publish(key, {"n": 1}) for key in ("a", "poison", "b")]
            return await asyncio.gather(*calls, return_exceptions=True)

    assert [type(result) for result in asyncio.run(main())] == [
        type(None),
        redis.ResponseError,
        type(None),
    ]
    assert node("XLEN", f"{name}[0]") == 2


def test_concurrent_pushes_share_a_limited_number_of_connections(name: str, relay: Relay) -> None:
    async def main() -> list[int]:
        async with flin.asyncio.Client.from_url(relay.url, protocol=3, max_connections=4) as client:
            return await asyncio.gather(*(client.queue(name).push("job") for _ in range(40)))

    assert len(set(asyncio.run(main()))) == 40
    assert relay.count(b"HELLO") == 4


def test_cancelled_worker_cancels_its_handler_and_gives_the_job_back(name: str) -> None:
    reasons = []

    async def main() -> flin.Lengths:
        started = asyncio.Event()

        async def handle(job: flin.asyncio.Job) -> None:
            started.set()
            try:
                await asyncio.Event().wait()
            except asyncio.CancelledError:
                reasons.append(job.lost_reason)
                raise

        async with flin.asyncio.Client.from_url(URL) as client:
            queue = client.queue(name)
            await queue.configure(max_deliveries=1)
            await queue.push("job")
            worker = asyncio.create_task(queue.work(handle, signals=False))
            await started.wait()

            worker.cancel()
            with pytest.raises(asyncio.CancelledError):
                await worker
            return await queue.lengths()

    lengths = asyncio.run(main())
    assert lengths.delayed + lengths.ready == 1
    assert reasons == ["shutdown"]


def test_handlers_that_block_the_loop_do_not_outlast_their_leases(name: str) -> None:
    deliveries = []

    async def main() -> flin.Lengths:
        stop = asyncio.Event()

        async def compute(job: flin.asyncio.Job) -> None:
            time.sleep(0.1)
            deliveries.append(job.deliveries)
            if len(deliveries) == 22:
                stop.set()

        async with flin.asyncio.Client.from_url(URL) as client:
            queue = client.queue(name)
            await queue.push_many(["job"] * 22)
            await queue.work(compute, concurrency=22, lease=2, stop=stop)
            return await queue.lengths()

    assert asyncio.run(main()) == flin.Lengths(0, 0, 0, 0)
    assert deliveries == [1] * 22


def test_coroutine_that_a_handler_returns_is_awaited(name: str) -> None:
    async def main() -> bool:
        stop = asyncio.Event()

        async def send() -> None:
            stop.set()

        async def handle(_: flin.asyncio.Job) -> object:
            return send()

        async with flin.asyncio.Client.from_url(URL) as client:
            await client.queue(name).push("job")
            await asyncio.wait_for(client.queue(name).work(handle, stop=stop), 30)
        return stop.is_set()

    assert asyncio.run(main())


def test_client_works_on_successive_event_loops(name: str) -> None:
    queue = flin.asyncio.Client.from_url(URL).queue(name)

    assert asyncio.run(queue.push("one")) != asyncio.run(queue.push("two"))
