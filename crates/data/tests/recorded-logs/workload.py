"""What the clients do in a recording."""

import contextlib
import json
import shlex
import threading
import time
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

import lz4.frame
import redis

HOST = "127.0.0.1"
# The stored samples have these ports. Each further node begins ten higher.
RESP_PORT, GRPC_PORT, HTTP_PORT = 7380, 7381, 7382
# They are in different partitions and Raft groups.
SPREAD_KEYS = [f"spread:{number}" for number in range(6)]


class Client:
    """A connection that prints errors and goes on, since a refused write is worth recording too."""

    def __init__(self) -> None:
        self.connection = redis.Connection(host=HOST, port=RESP_PORT, protocol=2, socket_timeout=30)

    def __call__(self, *arguments: object) -> Any:
        self.connection.send_command(*arguments)
        try:
            return self.connection.read_response()
        except redis.ResponseError as error:
            if "needs feature level" not in str(error):
                print(f"  {arguments[:2]}: {error}")
            return None


def write_everything() -> None:
    """Sends every kind of write. A second call changes the keys of the first."""
    call = Client()
    for line in Path(__file__).with_name("commands.txt").read_text().splitlines():
        if words := shlex.split(line.replace("\\n", "\n"), comments=True):
            call(*words)

    change_large_collections(call)
    settle_messages(call)
    read_topic(call)

    # The leaders remove what is due by now, and the queue notices that a lease has ended.
    time.sleep(2)
    call("Q.TAKE", "queue:options", "COUNT", 5)
    call("Q.TAKE", "queue", "COUNT", 1)


def change_large_collections(call: Client) -> None:
    """Takes collections over the borders between their layouts, in both directions."""
    names = [f"m{number}" for number in range(140)]
    call("SADD", "large:set", *names)
    call("SPOP", "large:set", 3)
    call("HSET", "large:hash", *[word for name in names for word in (name, "v")])
    call("HDEL", "large:hash", *names[:100])

    values = [name.ljust(100, ".") for name in names]
    call("RPUSH", "large:list", *values)
    call("LINSERT", "large:list", "BEFORE", values[70], "middle")
    call("LSET", "large:list", 30, "long" * 1000)
    call("LREM", "large:list", 0, values[90])
    call("LTRIM", "large:list", 25, -25)

    call("ZADD", "large:zset", *[word for pair in enumerate(values) for word in pair])
    call("ZADD", "large:zset", 50, "long" * 100)
    call("ZREMRANGEBYSCORE", "large:zset", 60, 120)


def settle_messages(call: Client) -> None:
    call("Q.CONFIG", "queue", "max-deliveries", 2)
    call("Q.PUSH", "queue", "VALUES", *"abcdefgh")
    receipts = [it[1] for it in call("Q.TAKE", "queue", "COUNT", 8, "VISIBLE", 1000)]
    call("Q.ACK", "queue", receipts[0])
    call("Q.EXTEND", "queue", 900_000_000, receipts[1])
    call("Q.NACK", "queue", "DELAY", 900_000_000, "RECEIPTS", receipts[2])
    call("Q.NACK", "queue", "DELAY", 0, "RECEIPTS", *receipts[3:7])

    dead = call("Q.TAKE", "queue", "COUNT", 4)
    call("Q.NACK", "queue", "REASON", "broken", "RECEIPTS", *[it[1] for it in dead])
    call_console("message/redrive", dead[0][0])
    call_console("message/remove", dead[1][0])
    call("Q.REDRIVE", "queue", "COUNT", 1, "REASON", "broken")


def call_console(name: str, message: int | bytes) -> None:
    """Only the console changes single dead messages."""
    body = json.dumps({"name": "queue", "shard": 0, "id": str(int(message))}).encode()
    url = f"http://{HOST}:{HTTP_PORT}/api/{name}"
    request = urllib.request.Request(url, body, {"Content-Type": "application/json"})
    try:
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request).close()
    except urllib.error.HTTPError as error:
        print(f"  {name}: {error.read().decode()}")


def read_topic(call: Client) -> None:
    # A flin.v1.Batch of two entries with the key `k` and the field `f` = `v`.
    batch = lz4.frame.compress(b"\x0a\x0b\x0a\x01k\x12\x06\x0a\x01f\x12\x01v" * 2)
    call("T.BATCH", "stream:batches", batch)
    call("T.BATCH", "stream:batches", batch, "ONCE", "producer", 1)
    call("XTRIM", "stream:batches", "MAXLEN", 3)

    shares = call("T.JOIN", "topic", "group", "ada", "SESSION", 3_600_000, "START", 0)
    for command, share in zip(["T.COMMIT", "T.RELEASE"], shares, strict=False):
        fields = dict(zip(share[::2], share[1::2], strict=True))
        call(command, "topic", "group", fields[b"shard"], fields[b"generation"], "5-1")
    call("T.JOIN", "topic", "group", "bob")


def copy_in_pages() -> None:
    """Copies and renames a value of more than one page, which compresses well."""
    call = Client()
    call("HSET", "paged", *[word for number in range(36) for word in (number, "p" * 32_000)])
    call("COPY", "paged", "paged:copy", "REPLACE")
    call("RENAME", "paged", "paged:renamed")


def outlast_locks() -> None:
    """Runs a script that meets a conflict, locks its keys, and is so slow that it loses them."""
    script = """
        for _, key in ipairs(KEYS) do redis.call('incr', key) end
        local start = os.clock()
        while os.clock() < start + 2.8 do end
    """
    conflict = threading.Timer(1, lambda: Client()("INCR", SPREAD_KEYS[0]))
    conflict.start()
    Client()("EVAL", script, len(SPREAD_KEYS), *SPREAD_KEYS)
    conflict.join()


def write_until_killed() -> None:
    call = Client()
    with contextlib.suppress(redis.ConnectionError):
        while True:
            call("MSET", *[word for key in SPREAD_KEYS for word in (key, 0)])
