"""The settings of a queue, under Python names and in seconds."""

from collections.abc import Mapping
from dataclasses import dataclass, fields
from typing import Any, TypedDict

from ._arguments import (
    Data,
    Duration,
    Encoder,
    Word,
    Words,
    flag,
    integer,
    milliseconds,
    wrong_type,
)
from ._connection import as_dict


@dataclass(frozen=True)
class Settings:
    """The result of `Queue.settings`. Times are in seconds, and 0 means no limit."""

    max_deliveries: int
    visibility: float
    retention: float
    max_length: int
    drop_oldest: bool
    deduplication: float
    shards: int
    retry_delay: float
    retry_delay_max: float
    # The server only lists the following settings if they differ from these defaults.
    paused: bool = False
    max_leased: int = 0
    dead_retention: float = 0
    timeout: float = 0
    schedule: str = ""
    """A cron expression in UTC. Each tick pushes `schedule_payload`."""
    schedule_payload: bytes = b""


class SettingChanges(TypedDict, total=False):
    """The keyword arguments of `Queue.configure`."""

    max_deliveries: int
    visibility: Duration
    retention: Duration
    max_length: int
    drop_oldest: bool
    deduplication: Duration
    shards: int
    retry_delay: Duration
    retry_delay_max: Duration
    paused: bool
    max_leased: int
    dead_retention: Duration
    timeout: Duration
    schedule: str
    schedule_payload: Data


TYPES: dict[str, Any] = {field.name: field.type for field in fields(Settings)}


def setting_words(encoder: Encoder, changes: Mapping[str, object]) -> Words:
    if not changes:
        raise TypeError("configure needs at least one setting")

    words: Words = []
    for name, value in changes.items():
        if name not in TYPES:
            raise TypeError(f"unknown setting {name!r}; the settings are {', '.join(TYPES)}")
        words += [_server_name(name), _encode(encoder, name, value)]
    return words


def parse_settings(reply: Any) -> Settings:
    listed = as_dict(reply)

    values = {}
    for name in TYPES:
        server_name = _server_name(name)
        if server_name in listed:
            values[name] = _decode(name, listed[server_name])
    return Settings(**values)


def _server_name(name: str) -> bytes:
    """Returns a setting's name in Q.CONFIG, where durations are in milliseconds."""
    suffix = "-ms" if TYPES[name] is float else ""
    return (name.replace("_", "-") + suffix).encode()


def _encode(encoder: Encoder, name: str, value: object) -> Word:
    kind = TYPES[name]
    if kind is float:
        return milliseconds(name, value)
    if kind is int:
        return integer(name, value)
    if kind is bool:
        return int(flag(name, value))
    if kind is str and not isinstance(value, str):
        raise wrong_type(name, "a str", value)
    return encoder.data(name, value)


def _decode(name: str, value: Any) -> Any:
    kind = TYPES[name]
    if kind is float:
        return int(value) / 1000
    if kind is str:
        return value.decode()
    if kind is bytes:
        return value
    return kind(int(value))
