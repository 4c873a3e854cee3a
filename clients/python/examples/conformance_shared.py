"""The parts of `conformance.py` and `conformance_asyncio.py` that never wait."""

import os
import sys
import time
from collections.abc import Iterator
from typing import Any

import flin
import flin.asyncio

role, name, process, *arguments = sys.argv[1:]
options = dict(argument.split("=", 1) for argument in arguments)

POLL_SECONDS = 0.02
"""The pause between checks for the file that a job or an entry waits for."""


def seconds(option: str) -> float | None:
    return int(options[option]) / 1000 if option in options else None


def note(*words: object) -> None:
    line = " ".join(map(str, [time.time_ns() // 1_000_000, process, *words]))
    os.write(1, f"{line}\n".encode())


def worker_options() -> dict[str, Any]:
    return {
        "concurrency": int(options.get("concurrency", 1)),
        "lease": seconds("lease_ms"),
        "timeout": seconds("timeout_ms"),
        "shutdown_timeout": seconds("shutdown_timeout_ms"),
        "signals": False if options.get("signals") == "off" else None,
    }


def start_job(job: flin.Job | flin.asyncio.Job) -> tuple[str, str]:
    """Reports the job's start. Raises if the job is to fail, or returns its action and argument."""
    action, argument = job.headers[b"do"].decode().split(" ", 1)
    note("start", job.payload.decode(), job.id)

    if action == "fail" and job.deliveries <= int(argument):
        raise RuntimeError("not this time")
    if action == "postpone" and job.deliveries <= int(argument):
        raise flin.RetryAfter(0.2)
    if action == "reject":
        raise flin.Permanent(argument)
    if action == "need":
        os.stat(argument)
    return action, argument


def note_entry(entry: flin.Entry) -> None:
    key = entry.key.decode() if entry.key else "-"
    if entry.deleted:
        note("deleted", key)
    else:
        note("entry", key, entry.fields[b"number"].decode())


def must_wait(entry: flin.Entry) -> bool:
    return b"wait" in entry.fields and not os.path.exists(entry.fields[b"wait"])


def items_to_produce() -> Iterator[tuple[int, str, dict[str, str]]]:
    """Yields the number, group and headers of each job, and then reports how many there were."""
    number = 0
    while number < int(options["count"]) or not os.path.exists(options["until"]):
        yield number, str(number % 10), {"do": "fail 1" if number % 97 == 7 else "sleep 20"}
        number += 1
    note("produced", number)


def batch_with_duplicates() -> Iterator[flin.Message]:
    return (flin.Message("many", id=str(number % 1200)) for number in range(1500))
