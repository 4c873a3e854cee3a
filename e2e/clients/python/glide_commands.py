"""Translates a scenario's commands to calls of Valkey GLIDE's methods."""

from collections.abc import Callable
from typing import Any

import glide_sync as glide

import scenario
from scenario import Command, pairs, streams

Arguments = list[Any]
Options = dict[str, Any]

RENAMED = {
    "DEL": "delete",
    "XGROUP CREATECONSUMER": "xgroup_create_consumer",
    "XGROUP DELCONSUMER": "xgroup_del_consumer",
    "XGROUP SETID": "xgroup_set_id",
}

COUNTED = {"HRANDFIELD", "LPOP", "RPOP", "SPOP", "SRANDMEMBER"}
"""The commands that have a separate method for the form with a count."""

LIST_STARTS = {
    **dict.fromkeys(["CONFIG GET", "DEL", "EXISTS", "MGET", "TOUCH", "UNLINK"], 0),
    **dict.fromkeys(["HDEL", "HMGET", "LPUSH", "LPUSHX", "RPUSH", "RPUSHX"], 1),
    **dict.fromkeys(["SADD", "SMISMEMBER", "SREM", "XDEL"], 1),
    "XACK": 2,
}
"""For methods that take their last arguments as a list, the position at which the list starts."""


def call(client: Any, command: Command) -> Any:
    """Calls the method of a client or batch. A command without a method is sent unchanged."""
    name = command[0]
    arguments, options = scenario.split(command)
    if name in ADAPTERS:
        return ADAPTERS[name](client, arguments, options)
    if "withvalues" in options:
        return dict(client.hrandfield_withvalues(*arguments))

    method = RENAMED.get(name, name.lower().replace(" ", "_"))
    if name in COUNTED and len(arguments) == 2:
        method += "_count"
    if not hasattr(client, method):
        return send(client, command)

    if (start := LIST_STARTS.get(name)) is not None:
        arguments = [*arguments[:start], arguments[start:]]
    return getattr(client, method)(*arguments)


def send(client: Any, command: Command) -> Any:
    words = scenario.words(command)
    return client.custom_command([str(word) if isinstance(word, int) else word for word in words])


def set_string(client: Any, arguments: Arguments, options: Options) -> Any:
    condition: Any = None
    if "nx" in options:
        condition = glide.ConditionalChange.ONLY_IF_DOES_NOT_EXIST
    elif "xx" in options:
        condition = glide.ConditionalChange.ONLY_IF_EXISTS
    elif "ifeq" in options:
        condition = glide.OnlyIfEqual(options["ifeq"])

    expiry = None
    if "ex" in options:
        expiry = glide.ExpirySet(glide.ExpiryType.SEC, options["ex"])
    elif "px" in options:
        expiry = glide.ExpirySet(glide.ExpiryType.MILLSEC, options["px"])
    elif "keepttl" in options:
        expiry = glide.ExpirySet(glide.ExpiryType.KEEP_TTL, None)

    return client.set(*arguments, condition, expiry, return_old_value="get" in options)


def getex(client: Any, arguments: Arguments, options: Options) -> Any:
    kind = glide.ExpiryTypeGetEx.PERSIST if "persist" in options else glide.ExpiryTypeGetEx.SEC
    return client.getex(*arguments, glide.ExpiryGetEx(kind, options.get("ex")))


def expire(client: Any, arguments: Arguments, options: Options) -> Any:
    return client.expire(*arguments, *(glide.ExpireOptions(name.upper()) for name in options))


def linsert(client: Any, arguments: Arguments, _: Options) -> Any:
    key, position, pivot, element = arguments
    return client.linsert(key, glide.InsertPosition(position.decode()), pivot, element)


def with_directions(arguments: Arguments) -> Arguments:
    """Converts the LEFT and RIGHT arguments of LMOVE and BLMOVE."""
    directions = [glide.ListDirection(word.decode()) for word in arguments[2:4]]
    return [*arguments[:2], *directions, *arguments[4:]]


def xadd(client: Any, arguments: Arguments, options: Options) -> Any:
    key, entry_id, *fields = arguments
    settings = glide.StreamAddOptions(entry_id, "nomkstream" not in options, trim(options))
    return client.xadd(key, list(pairs(fields).items()), settings)


def trim(options: Options) -> glide.TrimByMaxLen | None:
    return glide.TrimByMaxLen(exact=True, threshold=options["maxlen"]) if "maxlen" in options else None


def bound(word: bytes) -> Any:
    if word == b"-":
        return glide.MinId()
    if word == b"+":
        return glide.MaxId()
    return glide.ExclusiveIdBound(word[1:]) if word.startswith(b"(") else glide.IdBound(word)


def read_range(method: Callable[..., Any], arguments: Arguments, options: Options) -> Any:
    key, first, last = arguments
    return entries(method(key, bound(first), bound(last), **options))


def xread(client: Any, arguments: Arguments, options: Options) -> Any:
    settings = glide.StreamReadOptions(block_ms=options.get("block"), count=options.get("count"))
    return entries_by_stream(client.xread(streams(arguments), settings))


def xreadgroup(client: Any, arguments: Arguments, options: Options) -> Any:
    settings = glide.StreamReadGroupOptions(block_ms=options.get("block"), count=options.get("count"))
    return entries_by_stream(client.xreadgroup(streams(arguments), *arguments[1:3], settings))


def xpending(client: Any, arguments: Arguments, _: Options) -> Any:
    if len(arguments) == 2:
        return client.xpending(*arguments)

    key, group, start, end, count = arguments
    return client.xpending_range(key, group, bound(start), bound(end), count)


def xclaim(client: Any, arguments: Arguments, options: Options) -> Any:
    if "justid" in options:
        return client.xclaim_just_id(*arguments[:4], arguments[4:])
    return entries(client.xclaim(*arguments[:4], arguments[4:]))


def xautoclaim(client: Any, arguments: Arguments, options: Options) -> Any:
    cursor, claimed, deleted = client.xautoclaim(*arguments, **options)
    return [cursor, entries(claimed), deleted]


def xgroup_create(client: Any, arguments: Arguments, options: Options) -> Any:
    return client.xgroup_create(*arguments, glide.StreamGroupOptions(make_stream="mkstream" in options))


def entries(fields_by_id: dict[bytes, Any]) -> list[Any]:
    return [[entry_id, dict(fields)] for entry_id, fields in fields_by_id.items()]


def entries_by_stream(reply: dict[bytes, Any] | None) -> dict[bytes, Any] | None:
    return reply and {name: entries(found) for name, found in reply.items()}


ADAPTERS: dict[str, Callable[[Any, Arguments, Options], Any]] = {
    "BLMOVE": lambda client, arguments, _: client.blmove(*with_directions(arguments)),
    "BLPOP": lambda client, arguments, _: client.blpop(arguments[:-1], arguments[-1]),
    "BRPOP": lambda client, arguments, _: client.brpop(arguments[:-1], arguments[-1]),
    "EXPIRE": expire,
    "GETEX": getex,
    "HSET": lambda client, arguments, _: client.hset(arguments[0], pairs(arguments[1:])),
    "LINSERT": linsert,
    "LMOVE": lambda client, arguments, _: client.lmove(*with_directions(arguments)),
    "MSET": lambda client, arguments, _: client.mset(pairs(arguments)),
    "SET": set_string,
    "XADD": xadd,
    "XAUTOCLAIM": xautoclaim,
    "XCLAIM": xclaim,
    "XGROUP CREATE": xgroup_create,
    "XPENDING": xpending,
    "XRANGE": lambda client, arguments, options: read_range(client.xrange, arguments, options),
    "XREAD": xread,
    "XREADGROUP": xreadgroup,
    "XREVRANGE": lambda client, arguments, options: read_range(client.xrevrange, arguments, options),
    "XTRIM": lambda client, arguments, options: client.xtrim(*arguments, trim(options)),
}
"""The commands whose methods take other arguments than the command, or return another structure."""
