"""Shared code for the Python test programs. ../README.md describes how to run them."""

import contextlib
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import redis

# An RQ worker may take a minute to exit.
TIMEOUT_SECONDS = 150
PAUSE_SECONDS = 0.1
STEPS_AFTER_STOP = 5

URL = f"redis://127.0.0.1:{os.environ['REDIS_PORT']}"
OTHER_URL = f"redis://127.0.0.1:{os.environ['REDIS_OTHER_PORT']}"

# The connection that jobs use to record that they have run.
records = redis.Redis.from_url(URL, decode_responses=True, socket_timeout=TIMEOUT_SECONDS)


def until(what: str, condition: Callable[[], object]) -> None:
    """Waits until the condition holds."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(PAUSE_SECONDS)


def expect(found: object, expected: object) -> None:
    assert found == expected, f"expected {expected!r}, found {found!r}"


def expect_records(key: str, expected: list[str]) -> None:
    """Waits until jobs have appended these values to a list."""
    until(f"{key} is {expected}", lambda: records.llen(key) >= len(expected))
    expect(records.lrange(key, 0, len(expected) - 1), expected)


def keep_working(step: Callable[[int], object]) -> range:
    """Calls `step` with 0, 1, 2... until told to stop, and returns the numbers."""
    done, left = 0, STEPS_AFTER_STOP
    while left:
        time.sleep(PAUSE_SECONDS)
        step(done)
        done += 1
        if done == 1:
            print("working")
        left -= Path(os.environ["STOP_FILE"]).exists()
    return range(done)


def keep_enqueuing(key: str, enqueue: Callable[[str, str], object]) -> None:
    """Keeps one worker busy with jobs that append to the list `key`, and checks that all run."""
    enqueue(key, "first")
    expect_records(key, ["first"])
    values = [str(n) for n in keep_working(lambda n: enqueue(key, str(n)))]
    until("all jobs have run", lambda: set(values) <= set(records.lrange(key, 0, -1)))


@contextlib.contextmanager
def worker(arguments: str) -> Iterator[None]:
    """Runs `python -m ARGUMENTS`, which must not exit on its own."""
    command = [sys.executable, "-m", *arguments.split()]
    with subprocess.Popen(command, start_new_session=True) as process:
        try:
            yield
            assert process.poll() is None, f"`{arguments}` has exited"
        finally:
            os.killpg(process.pid, signal.SIGKILL)


def run(*checks: Callable[[], None]) -> None:
    """Runs the checks in order."""
    for check in checks:
        check()
        print(f"ok {check.__name__}")
