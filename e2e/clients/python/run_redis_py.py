"""Runs a scenario with redis-py. ../README.md describes the arguments and the output."""

import threading

import redis

import scenario
from scenario import pairs, streams


def connect():
    kind = redis.RedisCluster if invocation.cluster else redis.Redis
    # redis-py recommends this mode for new applications. It returns the same structures for both
    # protocols.
    return kind(invocation.host, invocation.port, protocol=invocation.protocol, legacy_responses=False)


# The methods whose arguments differ from the command's arguments.
METHODS = {
    "PING": lambda c, a, o: "PONG" if c.ping() else None,
    "DEL": lambda c, a, o: c.delete(*a),
    "MSET": lambda c, a, o: c.mset(pairs(a)),
    "HSET": lambda c, a, o: c.hset(a[0], mapping=pairs(a[1:])),
    "HMSET": lambda c, a, o: c.hmset(a[0], pairs(a[1:])),
    "HRANDFIELD": lambda c, a, o: dict(c.hrandfield(*a, **o)) if o else c.hrandfield(*a),
    "BLPOP": lambda c, a, o: c.blpop(a[:-1], a[-1]),
    "BRPOP": lambda c, a, o: c.brpop(a[:-1], a[-1]),
    "BLMOVE": lambda c, a, o: c.blmove(a[0], a[1], a[4], a[2], a[3]),
    "XADD": lambda c, a, o: c.xadd(a[0], pairs(a[2:]), a[1], approximate=False, **o),
    "XTRIM": lambda c, a, o: c.xtrim(*a, approximate=False, **o),
    "XREAD": lambda c, a, o: c.xread(streams(a), **o) or None,
    "XREADGROUP": lambda c, a, o: c.xreadgroup(a[1], a[2], streams(a), **o) or None,
    "XPENDING": lambda c, a, o: pending(c, a),
    "XCLAIM": lambda c, a, o: c.xclaim(*a[:4], a[4:], **o),
}


def pending(client, arguments):
    if len(arguments) > 2:
        return [list(entry.values()) for entry in client.xpending_range(*arguments)]
    count, first, last, consumers = client.xpending(*arguments).values()
    return [count, first, last, [[c["name"], str(c["pending"])] for c in consumers]]


def call(client, command):
    name = command[0]
    arguments, options = scenario.split(command)
    if name in METHODS:
        return METHODS[name](client, arguments, options)
    method = getattr(client, name.lower().replace(" ", "_"), None)
    return method(*arguments, **options) if method else raw(client, command)


def raw(client, command):
    return client.execute_command(*scenario.words(command))


def iterate(command):
    name = command[0]
    arguments, options = scenario.split(command)
    if "type" in options:
        options["_type"] = options.pop("type")
    found = list(getattr(client, name.lower() + "_iter")(*arguments, **options))
    return dict(found) if name == "HSCAN" else found


def batch(commands, transaction, watch=(), meanwhile=None):
    with client.pipeline(transaction=transaction) as pipeline:
        if watch:
            pipeline.watch(*watch)
            if meanwhile:
                call(other, meanwhile)
            pipeline.multi()
        for command in commands:
            call(pipeline, command)
        try:
            return pipeline.execute(raise_on_error=False)
        except redis.WatchError:
            return None


def play(step):
    if "transaction" in step:
        return batch(step["transaction"], True, step.get("watch", ()), step.get("meanwhile"))
    if "pipeline" in step:
        return batch(step["pipeline"], False)
    if "iterate" in step:
        return iterate(step["iterate"])
    if "meanwhile" in step:
        threading.Timer(scenario.MEANWHILE_DELAY_SECONDS, call, (other, step["meanwhile"])).start()
    return raw(client, step["raw"]) if "raw" in step else call(client, step["do"])


def describe(error):
    return str(error) if isinstance(error, redis.ResponseError) else f"{type(error).__name__}: {error}"


invocation = scenario.parse_arguments()
client = connect()
other = connect()
scenario.run(invocation.path, play, describe)
