"""Reads a scenario and prints the reply to each step as a line of JSON.

../README.md describes the format.
"""

import json
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

Step = dict[str, Any]
Command = Sequence[Any]
"""A command's name, followed by its arguments and by objects that hold its options."""

MEANWHILE_DELAY_SECONDS = 0.1
"""Gives a step time to block before the second connection sends its command."""

_kept: dict[str, Any] = {}


@dataclass(frozen=True)
class Invocation:
    """The program's arguments: HOST:PORT plain|cluster 2|3 SCENARIO."""

    host: str
    port: int
    cluster: bool
    protocol: int
    path: str


def parse_arguments() -> Invocation:
    address, mode, protocol, path = sys.argv[1:]
    host, port = address.split(":")
    return Invocation(host, int(port), mode == "cluster", int(protocol), path)


def run(path: str, play: Callable[[Step], Any], describe: Callable[[Exception], str]) -> None:
    """Plays every step. `describe` returns the server's message for an error of the library."""
    with open(path, encoding="utf-8") as file:
        steps = json.load(file)

    for step in steps:
        print(json.dumps(_result(step, play, describe)), flush=True)


def split(command: Command) -> tuple[list[Any], dict[str, Any]]:
    """Returns a command's positional arguments, and its options with lowercase names."""
    arguments = []
    options: dict[str, Any] = {}
    for part in command[1:]:
        if isinstance(part, dict):
            options |= {name.lower(): _argument(value) for name, value in part.items()}
        else:
            arguments.append(_argument(part))
    return arguments, options


def words(command: Command) -> list[Any]:
    """Returns a command as it is sent to the server."""
    result: list[Any] = command[0].split()
    for part in command[1:]:
        if isinstance(part, dict):
            result += [_argument(word) for pair in part.items() for word in pair if word is not True]
        else:
            result.append(_argument(part))
    return result


def pairs(parts: Sequence[Any]) -> dict[Any, Any]:
    return dict(zip(parts[::2], parts[1::2], strict=True))


def streams(arguments: list[Any]) -> dict[Any, Any]:
    """Parses the stream names and ids that follow the STREAMS keyword."""
    rest = arguments[arguments.index(b"STREAMS") + 1 :]
    middle = len(rest) // 2
    return dict(zip(rest[:middle], rest[middle:], strict=True))


def _result(step: Step, play: Callable[[Step], Any], describe: Callable[[Exception], str]) -> Step:
    if "wait" in step:
        time.sleep(step["wait"] / 1000)
        return {"reply": None}

    try:
        reply = _encode(play(step), describe)
    except Exception as error:  # Any exception from the library counts as a result.
        return {"error": describe(error)}

    for name, path in step.get("keep", {}).items():
        _kept[name] = reply
        for index in path:
            _kept[name] = _kept[name][index]
    return {"reply": reply, "raw": "raw" in step}


def _argument(value: Any) -> Any:
    """Each character in a scenario's strings represents one byte."""
    if not isinstance(value, str):
        return value
    if value.startswith("$") and len(value) > 1:
        return _argument(_kept[value[1:]])
    return value.encode("latin-1")


def _encode(reply: Any, describe: Callable[[Exception], str]) -> Any:
    if isinstance(reply, bytes):
        return reply.decode("latin-1")
    if isinstance(reply, dict):
        return {_encode(name, describe): _encode(value, describe) for name, value in reply.items()}
    if isinstance(reply, list | tuple | set):
        return [_encode(part, describe) for part in reply]
    if isinstance(reply, Exception):
        return {"error": describe(reply)}
    return reply
