"""Checks and converts the caller's arguments, so that bad input fails before anything is sent."""

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from decimal import Decimal
from numbers import Integral, Real

Data = bytes | bytearray | memoryview | str | int | float
"""A value that is stored as bytes. A number is stored as decimal text, as redis-py stores it."""
Name = bytes | str | int
Duration = float | timedelta
"""A `timedelta`, or a number of seconds."""
Word = bytes | str | int
Words = list[Word]

DURATION_SECONDS_MAX = 10 * 365 * 24 * 60 * 60
BATCH_ITEMS_MAX = 1000
BATCH_BYTES_MAX = 1 << 20

# A node closes the connection if a request exceeds these limits, which looks like a failure that is
# worth retrying.
VALUE_BYTES_MAX = 16 << 20
REQUEST_BYTES_MAX = 32 << 20
WORD_OVERHEAD_BYTES = 32


@dataclass(frozen=True)
class Encoder:
    """Converts values to bytes, with the text encoding of the redis-py client."""

    encoding: str
    errors: str

    def data(self, what: str, value: object) -> bytes:
        encoded = self._encode(what, value)
        if len(encoded) > VALUE_BYTES_MAX:
            raise ValueError(f"{what} has {len(encoded)} bytes, but the limit is 16 MiB")
        return encoded

    def _encode(self, what: str, value: object) -> bytes:
        if isinstance(value, str):
            return value.encode(self.encoding, self.errors)
        if isinstance(value, bytes | bytearray | memoryview):
            return bytes(value)
        if isinstance(value, int) and not isinstance(value, bool):
            return b"%d" % value
        if isinstance(value, float):
            if not math.isfinite(value):
                raise ValueError(f"{what} must be finite, not {value}")
            return repr(float(value)).encode()
        raise wrong_type(what, "bytes, a str or a number", value, "; serialize it first")

    def name(self, what: str, value: object, bytes_max: int = 1 << 16) -> bytes:
        if isinstance(value, bool) or not isinstance(value, Name):
            raise wrong_type(what, "a str, bytes or an int", value)

        encoded = self.data(what, value)
        if not 1 <= len(encoded) <= bytes_max:
            raise ValueError(f"{what} must be 1 to {bytes_max} bytes long, not {len(encoded)}")
        return encoded

    def pairs(self, what: str, value: object) -> list[tuple[bytes, bytes]]:
        if not isinstance(value, Mapping):
            raise wrong_type(what, "a mapping", value)
        return [
            (self.data(f"a name in {what}", name), self.data(f"{what}[{name!r}]", item))
            for name, item in value.items()
        ]


def wrong_type(what: str, expected: str, value: object, advice: str = "") -> TypeError:
    return TypeError(f"{what} must be {expected}, not {type(value).__name__}{advice}")


def integer(what: str, value: object, minimum: int = 0, maximum: int = 2**63 - 1) -> int:
    if isinstance(value, bool) or not isinstance(value, Integral):
        raise wrong_type(what, "an int", value)
    if int(value) < minimum:
        raise ValueError(f"{what} must be at least {minimum}, not {value}")
    if int(value) > maximum:
        raise ValueError(f"{what} must be at most {maximum}, not {value}")
    return int(value)


def flag(what: str, value: object) -> bool:
    if not isinstance(value, bool):
        raise wrong_type(what, "True or False", value)
    return value


def seconds(
    what: str, value: object, minimum: float = 0, maximum: float = DURATION_SECONDS_MAX
) -> float:
    if isinstance(value, timedelta):
        value = value.total_seconds()
    if isinstance(value, bool) or not isinstance(value, Real | Decimal):
        raise wrong_type(what, "a number of seconds or a timedelta", value)

    number = float(value)
    if not math.isfinite(number):
        raise ValueError(f"{what} must be finite, not {number}")
    if number < minimum:
        raise ValueError(f"{what} must be at least {minimum} s, not {number}")
    if number > maximum:
        raise ValueError(f"{what} must be at most {maximum} s, not {number}")
    return number


def milliseconds(what: str, value: object) -> int:
    """Converts a duration. A positive one never rounds to 0, which would mean "no limit"."""
    number = seconds(what, value)
    if number == 0:
        return 0
    return max(round(number * 1000), 1)


def delay_milliseconds(value: object) -> int:
    """Converts a delay. A negative delay names a time that has just passed, so it means now."""
    return max(round(seconds("delay", value, minimum=-math.inf) * 1000), 0)


def items(what: str, value: object) -> list[object]:
    """Lists a batch, and rejects a single value that merely happens to be iterable."""
    if isinstance(value, Data | Mapping) or not isinstance(value, Iterable):
        raise wrong_type(what, "a list or another iterable", value)
    return list(value)


def size(words: Iterable[Word]) -> int:
    """Estimates the number of bytes that `words` occupy in a request."""
    return sum(8 if isinstance(word, int) else len(word) + 8 for word in words)


def within_limit(what: str, words: Words) -> Words:
    """Returns the words of a message or an entry, provided that they fit into one request."""
    total = WORD_OVERHEAD_BYTES * len(words)
    for word in words:
        if not isinstance(word, int):
            total += len(word)

    if total > REQUEST_BYTES_MAX:
        raise ValueError(f"{what} has {total} bytes, but the limit is 32 MiB")
    return words


def batches(encoded: Sequence[Words]) -> Iterator[list[Words]]:
    """Splits messages or entries into requests. An oversized item gets a request to itself."""
    batch: list[Words] = []
    batch_bytes = 0
    for words in encoded:
        item_bytes = size(words)
        if batch and (len(batch) == BATCH_ITEMS_MAX or batch_bytes + item_bytes > BATCH_BYTES_MAX):
            yield batch
            batch = []
            batch_bytes = 0
        batch.append(words)
        batch_bytes += item_bytes

    if batch:
        yield batch
