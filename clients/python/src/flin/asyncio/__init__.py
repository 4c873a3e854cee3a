"""Producers, workers and topic consumers for Flin, on asyncio and `redis.asyncio`."""

from .._consumer import Entry
from .._errors import BatchError, Permanent, RetryAfter
from .._messages import Lengths, Message, MessageInfo, PushResult
from .._settings import Settings
from ._client import Client, Job, Queue, Topic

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
