import math
from collections.abc import Callable
from datetime import timedelta
from typing import Any

import pytest
import redis
from harness import Relay

import flin


def test_push_options_reach_the_message(queue: flin.Queue) -> None:
    delay = timedelta(hours=1)
    number = queue.push(
        b"\0\xff", id="a", group="ada", priority=7, delay=delay, headers={"from": "eve"}
    )

    found = queue.find("a")
    assert found is not None and found.until is not None
    assert found == flin.MessageInfo(
        number, "delayed", b"\0\xff", {b"from": b"eve"}, 7, 0, found.until, None
    )


def test_negative_delay_means_now_and_null_ids_are_distinct(queue: flin.Queue) -> None:
    queue.push("a", id=None, delay=-0.5)
    queue.push("b", id=None, delay=0.0001)

    assert queue.lengths() == flin.Lengths(ready=2, leased=0, delayed=0, dead=0)


def test_unique_message_can_be_replaced_cancelled_and_added_again(queue: flin.Queue) -> None:
    first = queue.add("nine", id="reminder", unique=True)
    assert first.outcome == "added"
    assert queue.add("ten", id="reminder", unique=True) == (first.number, "duplicate")
    assert queue.add("eleven", id="reminder", replace=True).outcome == "replaced"

    assert queue.cancel("reminder")
    assert queue.find("reminder") is None
    assert not queue.cancel("reminder")
    assert queue.remove(queue.push("noon", id="reminder", unique=True))


def test_settings_round_trip_in_seconds(queue: flin.Queue) -> None:
    queue.configure(retry_delay=1.5, max_leased=3, schedule="@yearly", schedule_payload=b"\xff")
    queue.pause()

    settings = queue.settings()
    assert (settings.retry_delay, settings.max_leased, settings.paused, settings.timeout) == (
        1.5,
        3,
        True,
        0,
    )
    assert (settings.schedule, settings.schedule_payload) == ("@yearly", b"\xff")

    queue.resume()
    assert not queue.settings().paused


def test_push_many_keeps_the_order_across_requests(queue: flin.Queue) -> None:
    numbers = [result.number for result in queue.push_many(str(index) for index in range(1100))]

    assert numbers == sorted(set(numbers))
    assert queue.lengths().ready == 1100


def test_push_many_says_which_messages_did_not_fit(queue: flin.Queue) -> None:
    queue.configure(max_length=2)

    with pytest.raises(flin.BatchError, match="2 of 1001 were accepted: QUEUEFULL") as raised:
        queue.push_many([flin.Message("job")] * 1001)

    kinds = [type(result) for result in raised.value.results]
    assert kinds == [flin.PushResult] * 2 + [redis.ResponseError] * 998 + [type(None)]


def test_lost_replies_add_nothing_twice(
    name: str, connect: Callable[..., Any], relay: Relay
) -> None:
    queue = connect(relay.url).queue(name)

    relay.lose_reply_to = b"Q.PUSH"
    queue.push("one")
    relay.lose_reply_to = b"Q.ADD"
    results = queue.push_many(["two", flin.Message("three", id="a", replace=True)])

    assert [result.outcome for result in results] == ["added", "added"]
    assert (relay.count(b"Q.PUSH"), relay.count(b"Q.ADD"), queue.lengths().ready) == (2, 2, 3)


BAD_CALLS: list[tuple[type[Exception], Callable[[Any, Any], object]]] = [
    (TypeError, lambda queue, _: queue.push({"to": "ada"})),
    (TypeError, lambda queue, _: queue.push(None)),
    (TypeError, lambda queue, _: queue.push("a", delay_ms=5)),
    (TypeError, lambda queue, _: queue.push("a", delay="5")),
    (TypeError, lambda queue, _: queue.push("a", priority=True)),
    (TypeError, lambda queue, _: queue.push("a", headers={"a": None})),
    (TypeError, lambda queue, _: queue.push("a", id="a", unique="yes")),
    (ValueError, lambda queue, _: queue.push("a", id="")),
    (ValueError, lambda queue, _: queue.push("a", group="")),
    (ValueError, lambda queue, _: queue.push("a", delay=math.nan)),
    (ValueError, lambda queue, _: queue.push("a", ttl=-1)),
    (ValueError, lambda queue, _: queue.push("a", priority=10)),
    (ValueError, lambda queue, _: queue.push("a", unique=True)),
    (ValueError, lambda queue, _: queue.push(bytes(17 << 20))),
    (ValueError, lambda _, topic: topic.publish("ada", dict.fromkeys("abc", bytes(11 << 20)))),
    (TypeError, lambda queue, _: queue.push_many("abc")),
    (TypeError, lambda queue, _: queue.push_many(["good", ["bad"]])),
    (TypeError, lambda queue, _: queue.configure(retry_delay_ms=5)),
    (TypeError, lambda queue, _: queue.work("handler")),
    (ValueError, lambda queue, _: queue.work(print, concurrency=0)),
    (ValueError, lambda queue, _: queue.work(print, lease=0.5)),
    (ValueError, lambda _, topic: topic.create(257)),
    (ValueError, lambda _, topic: topic.publish("ada", {})),
    (TypeError, lambda _, topic: topic.publish("ada", {"items": [1]})),
    (TypeError, lambda _, topic: topic.publish_many([{"total": 1}])),
    (ValueError, lambda _, topic: topic.delete_key("")),
    (ValueError, lambda _, topic: topic.consume("billing", print, start="newest")),
]


def test_bad_arguments_raise_before_anything_is_sent(
    name: str, connect: Callable[..., Any], relay: Relay
) -> None:
    client = connect(relay.url)

    for error, call in BAD_CALLS:
        with pytest.raises(error):
            call(client.queue(name), client.topic(name))

    assert relay.requests == []
