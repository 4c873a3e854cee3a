"""Turns the first SIGTERM or SIGINT into a graceful stop, and the second into an immediate exit.

All workers and consumers of a process share one handler, because several of them may run on the
main thread's event loop, and may end in any order.
"""

import os
import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

SIGNALS = (signal.SIGTERM, signal.SIGINT)


@dataclass(eq=False)
class Listener:
    """Receives a signal as a plain attribute, because a signal handler must not take locks."""

    on_main_thread: bool
    received: signal.Signals | None = None


_listeners: list[Listener] = []
_previous: dict[signal.Signals, Any] = {}
_forking = threading.local()


def on_main_thread() -> bool:
    return threading.current_thread() is threading.main_thread()


@contextmanager
def listening(listener: Listener) -> Iterator[None]:
    """Delivers signals to `listener` within the block.

    Only the main thread can install a handler. A listener on another thread therefore only receives
    signals while the main thread has one too.
    """
    _listeners.append(listener)
    try:
        if listener.on_main_thread and not _previous:
            for number in SIGNALS:
                _previous[number] = signal.signal(number, _handle)
        yield
    finally:
        if listener in _listeners:
            _listeners.remove(listener)
        if listener.on_main_thread and not any(other.on_main_thread for other in list(_listeners)):
            _restore()


def _handle(number: int, _frame: object) -> None:
    # A second signal ends the process.
    if any(listener.received for listener in _listeners):
        signal.signal(number, signal.SIG_DFL)
        signal.raise_signal(number)
        # The first process of a container ignores signals that have no handler.
        os._exit(128 + number)

    for listener in list(_listeners):
        listener.received = signal.Signals(number)


def _restore() -> None:
    for number, handler in _previous.items():
        # The application may have installed a handler of its own meanwhile.
        if signal.getsignal(number) is _handle:
            signal.signal(number, signal.SIG_DFL if handler is None else handler)
    _previous.clear()


def _before_fork() -> None:
    # A signal that reached the child before its handlers were restored would be lost.
    _forking.mask = None
    if _previous:
        _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)


def _after_fork() -> None:
    if (mask := getattr(_forking, "mask", None)) is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _after_fork_in_child() -> None:
    _listeners.clear()
    _restore()
    _after_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=_before_fork, after_in_parent=_after_fork, after_in_child=_after_fork_in_child
    )
