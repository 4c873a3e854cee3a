"""Runs a scenario with redis-py and prints the reply to each step as a line of JSON.

../README.md describes the format.

    python3 run.py HOST:PORT plain|cluster 2|3 SCENARIO
"""

import json
import sys
import threading
import time

import redis


def connect():
    host, port = address.split(":")
    kind = redis.RedisCluster if mode == "cluster" else redis.Redis
    # redis-py recommends this mode for new applications. It returns the same structures for both
    # protocols.
    return kind(host=host, port=int(port), protocol=int(protocol), legacy_responses=False)


def argument(value):
    """Each character in a scenario's strings represents one byte."""
    if not isinstance(value, str):
        return value
    return kept[value[1:]] if value.startswith("$") and len(value) > 1 else value.encode("latin-1")


def parted(command):
    """Returns a command's arguments, and its options under the names that redis-py uses."""
    options = {}
    for part in command:
        if isinstance(part, dict):
            options |= {name.lower(): argument(value) for name, value in part.items()}
    return [argument(part) for part in command if not isinstance(part, dict)], options


def pairs(parts):
    return dict(zip(parts[::2], parts[1::2]))


def streams(words):
    """Parses the stream names and ids that follow the STREAMS keyword."""
    words = words[words.index(b"STREAMS") + 1 :]
    return dict(zip(words[: len(words) // 2], words[len(words) // 2 :]))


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
    name, (arguments, options) = command[0], parted(command[1:])
    if name in METHODS:
        return METHODS[name](client, arguments, options)
    method = getattr(client, name.lower().replace(" ", "_"), None)
    return method(*arguments, **options) if method else raw(client, command)


def raw(client, command):
    words = command[0].split()
    for part in command[1:]:
        if isinstance(part, dict):
            words += [argument(word) for pair in part.items() for word in pair if word is not True]
        else:
            words.append(argument(part))
    return client.execute_command(*words)


def iterate(name, *arguments):
    (arguments, options) = parted(arguments)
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
    if "wait" in step:
        return time.sleep(step["wait"] / 1000)
    if "transaction" in step:
        return batch(step["transaction"], True, step.get("watch", ()), step.get("meanwhile"))
    if "pipeline" in step:
        return batch(step["pipeline"], False)
    if "iterate" in step:
        return iterate(*step["iterate"])
    if "meanwhile" in step:
        threading.Timer(0.1, call, (other, step["meanwhile"])).start()
    return raw(client, step["raw"]) if "raw" in step else call(client, step["do"])


def neutral(reply):
    if isinstance(reply, bytes):
        return reply.decode("latin-1")
    if isinstance(reply, dict):
        return {neutral(name): neutral(value) for name, value in reply.items()}
    if isinstance(reply, (list, tuple, set)):
        return [neutral(part) for part in reply]
    return {"error": str(reply)} if isinstance(reply, Exception) else reply


def answer(step):
    try:
        reply = neutral(play(step))
    except redis.ResponseError as error:
        return {"error": str(error)}
    except Exception as error:  # Any other exception from the library also counts as a result.
        return {"error": f"{type(error).__name__}: {error}"}
    for name, path in step.get("keep", {}).items():
        kept[name] = reply
        for index in path:
            kept[name] = kept[name][index]
    return {"reply": reply, "raw": "raw" in step}


address, mode, protocol, scenario = sys.argv[1:]
kept = {}
client, other = connect(), connect()
with open(scenario, encoding="utf-8") as file:
    for step in json.load(file):
        print(json.dumps(answer(step)), flush=True)
