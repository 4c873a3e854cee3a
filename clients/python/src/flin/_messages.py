"""The messages of a queue, and their encoding in commands and replies."""

import uuid
from collections.abc import Mapping
from dataclasses import KW_ONLY, dataclass
from datetime import datetime, timezone
from typing import Any, Literal, NamedTuple, TypedDict

from ._arguments import (
    Data,
    Duration,
    Encoder,
    Name,
    Words,
    delay_milliseconds,
    flag,
    integer,
    milliseconds,
    within_limit,
)
from ._connection import as_dict

GROUP_BYTES_MAX = 256


@dataclass(frozen=True)
class Message:
    """A payload and its options, for `Queue.push_many`. Times are seconds or `timedelta`s."""

    payload: Data
    _: KW_ONLY
    id: Name | None = None
    """The message is a duplicate if the queue has seen this id within `deduplication`."""
    group: Name | None = None
    """Messages in the same group run one at a time, in order."""
    priority: int = 0
    """From 0 to 9. Messages with a higher priority are delivered first."""
    delay: Duration | None = None
    ttl: Duration | None = None
    headers: Mapping[str, Data] | None = None
    unique: bool = False
    """Makes the message a duplicate only while another one with its `id` is queued or running."""
    replace: bool = False
    """Like `unique`, but replaces a ready or delayed message with the same `id`.

    A running message keeps running, so both versions can overlap unless they share a `group`.
    A message that was pushed with a plain id is only replaced within the `deduplication` window.
    """
    timeout: Duration | None = None
    """The time limit of each delivery. The default is the queue's `timeout` setting."""


class MessageOptions(TypedDict, total=False):
    """The keyword arguments of `Message`."""

    id: Name | None
    group: Name | None
    priority: int
    delay: Duration | None
    ttl: Duration | None
    headers: Mapping[str, Data] | None
    unique: bool
    replace: bool
    timeout: Duration | None


class PushResult(NamedTuple):
    """What a push did. For a duplicate, `number` belongs to the original message."""

    number: int
    outcome: Literal["added", "duplicate", "replaced"]


@dataclass(frozen=True)
class MessageInfo:
    """The current state of a message, returned by `Queue.find`."""

    id: int
    """The message's number, as in `Job.id`."""
    state: Literal["ready", "delayed", "leased", "dead"]
    payload: bytes
    headers: Mapping[bytes, bytes]
    priority: int
    deliveries: int
    until: datetime | None
    """When the delay or the lease ends."""
    reason: str | None
    """Why the message is a dead letter."""


@dataclass(frozen=True)
class Lengths:
    """The number of messages in each state."""

    ready: int
    leased: int
    delayed: int
    dead: int


def needs_add(message: Message) -> bool:
    """Returns whether `message` needs Q.ADD. Other messages only need the permission for Q.PUSH."""
    return (
        message.unique is not False or message.replace is not False or message.timeout is not None
    )


def push_words(encoder: Encoder, message: Message) -> Words:
    """Encodes a message for Q.PUSH, where the id is what makes a retry safe."""
    message_id = uuid.uuid4().hex if message.id is None else encoder.name("id", message.id)
    payload = encoder.data("payload", message.payload)
    words: Words = ["ID", message_id, *_common_words(encoder, message), "VALUES", payload]
    return within_limit("the message", words)


def add_words(encoder: Encoder, message: Message) -> Words:
    """Encodes a message for Q.ADD, where the token is what makes a retry safe."""
    unique = flag("unique", message.unique)
    replace = flag("replace", message.replace)

    words: Words = []
    if message.id is not None:
        words += ["ID", encoder.name("id", message.id)]
    if unique or replace:
        if message.id is None:
            raise ValueError("unique and replace need an id")
        words.append("REPLACE" if replace else "UNIQUE")

    words += ["TOKEN", uuid.uuid4().hex, *_common_words(encoder, message)]
    if message.timeout is not None and (timeout_ms := milliseconds("timeout", message.timeout)):
        words += ["TIMEOUT", timeout_ms]
    words += ["PAYLOAD", encoder.data("payload", message.payload)]
    return within_limit("the message", words)


def _common_words(encoder: Encoder, message: Message) -> Words:
    words: Words = []
    if message.group is not None:
        words += ["GROUP", encoder.name("group", message.group, GROUP_BYTES_MAX)]
    if priority := integer("priority", message.priority, maximum=9):
        words += ["PRIORITY", priority]
    if message.delay is not None and (delay_ms := delay_milliseconds(message.delay)):
        words += ["DELAY", delay_ms]
    if message.ttl is not None and (ttl_ms := milliseconds("ttl", message.ttl)):
        words += ["TTL", ttl_ms]
    if message.headers is not None:
        for name, value in encoder.pairs("headers", message.headers):
            words += ["HEADER", name, value]
    return words


def parse_result(reply: Any) -> PushResult | Exception:
    if isinstance(reply, Exception):
        return reply
    return PushResult(int(reply[0]), reply[1].decode())


def parse_info(reply: Any) -> MessageInfo:
    fields = as_dict(reply)
    until_ms = fields[b"until-ms"]
    reason = fields[b"reason"]
    return MessageInfo(
        id=fields[b"id"],
        state=fields[b"state"].decode(),
        payload=fields[b"payload"],
        headers=as_dict(fields[b"headers"]),
        priority=fields[b"priority"],
        deliveries=fields[b"deliveries"],
        until=datetime.fromtimestamp(until_ms / 1000, timezone.utc) if until_ms else None,
        reason=None if reason is None else reason.decode(errors="replace"),
    )


def parse_lengths(reply: Any) -> Lengths:
    counts = as_dict(reply)
    return Lengths(counts[b"ready"], counts[b"leased"], counts[b"delayed"], counts[b"dead"])
