"""Reads the log and the rows of a stopped node, without any code of Flin."""

import ctypes
import struct
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

# The format is that of crates/engine/src/log/format.rs and payload.rs.
SEGMENT_HEADER_BYTES = 64
FRAME_BYTES = 16
APPEND = 2
# The other operations by tag, each with so many numbers of 8 bytes. Compactions, resets and moves
# are left out on purpose: a log that has one may lack entries.
NUMBERS = {1: 3, 3: 3, 6: 1, 8: 9, 9: 0}
FIRST_INDEX = 6
META_GROUP = 0


def read_log(node: Path) -> dict[int, list[bytes]]:
    """Returns all entries of each group that has or had partitions, from its first entry on."""
    logs: dict[int, list[bytes]] = {}
    for segment in sorted((node / "log").glob("*.log")):
        for payload in payloads(segment.read_bytes()):
            for group, first, entries in appends(payload):
                log = logs.setdefault(group, [])
                assert first - FIRST_INDEX <= len(log), f"the log of group {group} has a gap"
                log[first - FIRST_INDEX :] = entries
    return logs


def read_rows(node: Path, library: Path) -> list[tuple[bytes, bytes]]:
    """Returns the rows of all partitions, sorted. `library` is the shared library of RocksDB."""
    rocksdb = ctypes.CDLL(str(library))

    def call(name: str, *arguments: object, returns: Any = ctypes.c_void_p) -> Any:
        function = getattr(rocksdb, f"rocksdb_{name}")
        function.restype = returns
        result = function(*arguments)
        return ctypes.c_void_p(result) if returns is ctypes.c_void_p else result

    def read(part: str) -> bytes:
        length = ctypes.c_size_t()
        start = call(f"iter_{part}", cursor, ctypes.byref(length))
        return ctypes.string_at(start, length.value)

    error, path = ctypes.c_char_p(), bytes(node / "state" / "db")
    engine = call("open_for_read_only", call("options_create"), path, 0, ctypes.byref(error))
    assert error.value is None, error.value

    cursor, rows = call("create_iterator", engine, call("readoptions_create")), []
    call("iter_seek_to_first", cursor)
    while call("iter_valid", cursor, returns=ctypes.c_bool):
        rows.append((read("key"), read("value")))
        call("iter_next", cursor)
    call("iter_get_error", cursor, ctypes.byref(error))
    assert error.value is None, error.value

    call("iter_destroy", cursor)
    call("close", engine)
    return [(key, value) for key, value in rows if key[:2] not in (b"\0\0", b"\xff\xff")]


def payloads(segment: bytes) -> Iterator[bytes]:
    offset = SEGMENT_HEADER_BYTES
    while True:
        checksum, length = struct.unpack_from("<II", segment, offset + 4)
        payload = segment[offset + FRAME_BYTES : offset + FRAME_BYTES + length]
        if length == 0 or zlib.crc32(payload) != checksum:
            return
        yield payload
        offset += (FRAME_BYTES + length + 7) // 8 * 8


def appends(payload: bytes) -> Iterator[tuple[int, int, list[bytes]]]:
    """Yields the group, the first index and the entries of each append in a record."""
    offset = 0
    while offset < len(payload):
        tag, group = struct.unpack_from("<BH", payload, offset)
        if tag != APPEND:
            offset += 3 + 8 * NUMBERS[tag]
            continue

        first, count = struct.unpack_from("<QQ", payload, offset + 3)
        offset += 19
        entries = []
        for _ in range(count):
            is_configuration, length = struct.unpack_from("<?I", payload, offset + 12)
            offset += 17 + length
            # A change of the members is like an empty entry to the rows of a partition.
            entries.append(b"" if is_configuration else payload[offset - length : offset])
        if entries and group != META_GROUP:
            yield group, first, entries
