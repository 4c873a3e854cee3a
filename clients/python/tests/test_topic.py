import threading
from collections.abc import Callable
from typing import Any

import pytest
import redis
from harness import PATIENCE_SECONDS, URL, Relay, Running, eventually

import flin


def test_consumer_sees_keys_and_deletions(topic: flin.Topic) -> None:
    topic.create(1, compact=True)
    topic.publish_many(
        [("gold", {"eur": 70}), ("silver", {"eur": 2}), ("gold", {"eur": 71}), (None, {"a": 1})]
    )
    topic.delete_key("silver")
    entries: list[flin.Entry] = []

    with Running(topic.consume, "board", entries.append):
        eventually(lambda: len(entries) == 3)

    seen = [(entry.key, entry.fields, entry.deleted) for entry in entries]
    assert seen == [
        (b"gold", {b"eur": b"71"}, False),
        (None, {b"a": b"1"}, False),
        (b"silver", {}, True),
    ]


def test_publish_fails_and_a_consumer_waits_until_the_topic_exists(
    topic: flin.Topic, caplog: pytest.LogCaptureFixture
) -> None:
    entries: list[flin.Entry] = []
    with pytest.raises(redis.ResponseError, match=r"call create\(\)"):
        topic.publish("ada", {"total": 1})

    with Running(topic.consume, "billing", entries.append, session=2):
        eventually(lambda: "does not exist" in caplog.text)
        topic.create(2)
        topic.publish("ada", {"total": 2})
        eventually(lambda: entries)

    assert entries[0].fields == {b"total": b"2"}


def test_failed_entry_is_repeated_and_a_stop_commits_the_position(topic: flin.Topic) -> None:
    topic.create(1)
    topic.publish_many([("a", {"n": 1}), ("b", {"n": 2})])
    keys: list[bytes | None] = []

    def handle(entry: flin.Entry) -> object:
        keys.append(entry.key)
        return flin.RetryAfter(0) if len(keys) == 1 else None

    with Running(topic.consume, "billing", handle):
        eventually(lambda: len(keys) == 3)
    topic.publish("c", {"n": 3})
    with Running(topic.consume, "billing", handle):
        eventually(lambda: b"c" in keys)

    assert keys == [b"a", b"a", b"b", b"c"]


def test_permanent_failure_skips_the_entry_but_a_returned_error_repeats_it(
    topic: flin.Topic, caplog: pytest.LogCaptureFixture
) -> None:
    topic.create(1)
    topic.publish_many([("a", {"n": 1}), ("b", {"n": 2})])
    results = [flin.Permanent("not an order"), OSError("disk full"), None]
    keys: list[bytes | None] = []

    def handle(entry: flin.Entry) -> object:
        keys.append(entry.key)
        return results.pop(0)

    with Running(topic.consume, "billing", handle):
        eventually(lambda: not results)

    assert keys == [b"a", b"b", b"b"]
    assert [record.levelname for record in caplog.records if "skipped" in record.message] == [
        "ERROR"
    ]


def test_latest_includes_all_entries_of_a_topic_that_the_consumer_waited_for(
    topic: flin.Topic, caplog: pytest.LogCaptureFixture
) -> None:
    entries: list[flin.Entry] = []

    with Running(topic.consume, "billing", entries.append, start="latest"):
        eventually(lambda: "does not exist" in caplog.text)
        topic.create(1)
        topic.publish("first", {"n": 1})
        eventually(lambda: entries)

    assert entries[0].key == b"first"


def test_new_group_can_start_at_the_latest_entry(
    name: str, connect: Callable[..., Any], relay: Relay
) -> None:
    topic = connect(relay.url).topic(name)
    topic.create(1)
    topic.publish("old", {"n": 1})
    entries: list[flin.Entry] = []

    with Running(topic.consume, "billing", entries.append, start="latest"):
        eventually(lambda: relay.count(b"T.FETCH"))
        topic.publish("new", {"n": 2})
        eventually(lambda: entries)

    assert [entry.key for entry in entries] == [b"new"]


def test_first_entry_of_a_recreated_topic_is_handled_once(
    name: str, connect: Callable[..., Any], relay: Relay, node: Callable[..., Any]
) -> None:
    topic = connect(relay.url).topic(name)
    topic.create(1)
    entries: list[flin.Entry] = []

    def is_fetch_blocked() -> bool:
        return any(
            each["addr"] in relay.addresses and "b" in each["flags"] for each in node("CLIENT LIST")
        )

    with Running(topic.consume, "billing", entries.append):
        eventually(is_fetch_blocked)
        node("T.DELETE", name)
        topic.create(1)
        topic.publish("first", {"n": 1})
        eventually(lambda: entries)
        topic.publish("second", {"n": 2})
        eventually(lambda: entries[-1].key == b"second")

    assert [entry.key for entry in entries] == [b"first", b"second"]


def test_consumer_reads_more_shards_than_a_pool_has_connections(
    name: str, connect: Callable[..., Any]
) -> None:
    topic = connect(max_connections=2).topic(name)
    topic.create(128)
    topic.publish_many((None, {"n": number}) for number in range(128))
    streams: set[str] = set()

    with Running(topic.consume, "billing", lambda entry: streams.add(entry.stream)):
        eventually(lambda: len(streams) == 128)


def test_stopping_consumer_hands_over_its_idle_shards(
    name: str, topic: flin.Topic, node: Callable[..., Any]
) -> None:
    topic.create(2)
    node("T.PUBLISH", f"{name}[0]", "", "kind", "slow")
    started = threading.Event()
    taken_over = threading.Event()

    with Running(topic.consume, "billing", lambda _: (started.set(), taken_over.wait())) as old:
        eventually(started.is_set)
        old.stop.set()
        node("T.PUBLISH", f"{name}[1]", "", "kind", "quick")
        entries: list[flin.Entry] = []
        with Running(topic.consume, "billing", entries.append, session=2):
            eventually(lambda: entries)
        taken_over.set()

    assert [entry.fields[b"kind"] for entry in entries] == [b"quick"]


def test_consumer_reports_a_shard_that_it_lost(
    name: str, topic: flin.Topic, node: Callable[..., Any], caplog: pytest.LogCaptureFixture
) -> None:
    topic.create(1)
    topic.publish("ada", {"n": 1})
    entries: list[flin.Entry] = []

    def handle(entry: flin.Entry) -> None:
        if not entries:
            node("T.FORGET", name, "billing")
        entries.append(entry)

    with Running(topic.consume, "billing", handle, session=2):
        eventually(lambda: len(entries) == 2)

    assert "has lost shard 0" in caplog.text


def test_blocking_consumer_never_commits_a_coroutine_that_did_not_run(name: str) -> None:
    async def bill(_: flin.Entry) -> None:
        pass

    with flin.Client.from_url(URL) as client:
        topic = client.topic(name)
        topic.create(1)
        topic.publish("ada", {"n": 1})

        with pytest.raises(TypeError, match=r"flin\.asyncio"):
            Running(topic.consume, "billing", lambda entry: bill(entry)).result.result(
                PATIENCE_SECONDS
            )

        entries: list[flin.Entry] = []
        with Running(topic.consume, "billing", entries.append):
            eventually(lambda: entries)
