"""Producers, workers and topic consumers for Flin. For everything else, use `Client.redis`.

This is the blocking interface. `flin.asyncio` has the same classes for asyncio.
"""

from ._client import Client, Queue, Topic
from ._consumer import Entry
from ._errors import BatchError, Permanent, RetryAfter
from ._job import Job
from ._messages import Lengths, Message, MessageInfo, PushResult
from ._settings import Settings

__all__ = [
    "BatchError",
    "Client",
    "Entry",
    "Job",
    "Lengths",
    "Message",
    "MessageInfo",
    "Permanent",
    "PushResult",
    "Queue",
    "RetryAfter",
    "Settings",
    "Topic",
]
