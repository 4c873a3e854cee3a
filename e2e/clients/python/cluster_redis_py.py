"""Runs the steps of the cluster test with redis-py. ../README.md describes the steps."""

import itertools
import sys

from redis.cluster import ClusterNode, LoadBalancingStrategy, RedisCluster


class Client:
    def __init__(self, seeds, reads):
        addresses = [seed.split(":") for seed in seeds.split(",")]
        strategy = LoadBalancingStrategy.ROUND_ROBIN_REPLICAS if reads == "replicas" else None
        self.cluster = RedisCluster(
            startup_nodes=[ClusterNode(host, int(port)) for host, port in addresses],
            load_balancing_strategy=strategy,
            decode_responses=True,
        )
        self.events = None
        self.channels = None

    def close(self):
        for resource in (self.events, self.channels, self.cluster):
            if resource is not None:
                resource.close()

    def set(self, value, *keys):
        for key in keys:
            self.cluster.set(key, value)

    def get(self, *keys):
        return [self.cluster.get(key) for key in keys]

    def scan(self, pattern):
        self.keys = self.cluster.scan_iter(match=pattern, count=100)

    def next(self, count):
        return list(itertools.islice(self.keys, int(count)))

    def count(self):
        return [self.cluster.dbsize(target_nodes=RedisCluster.PRIMARIES)]

    def script(self, source, *keys):
        sha = self.cluster.script_load(source)
        return [self.cluster.evalsha(sha, 1, key) for key in keys]

    def watch(self):
        self.events = self.cluster.keyspace_notifications()
        self.events.subscribe_keyevent("set")

    def subscribe(self, *channels):
        self.channels = self.cluster.pubsub()
        self.channels.ssubscribe(*channels)

    def publish(self, message, *channels):
        for channel in channels:
            self.cluster.spublish(channel, message)

    def received(self):
        # Each call polls a single node, so one empty result does not mean that all nodes are idle.
        received = []
        for _ in range(12):
            while self.events and (event := self.events.get_message(timeout=0.005)):
                received.append(event.key)
            while self.channels and (message := self.channels.get_sharded_message(timeout=0.005)):
                if message["type"] == "smessage":
                    received.append(f"{message['channel']}={message['data']}")
        return received


clients = {}
for line in sys.stdin:
    name, step, *arguments = line.split()
    try:
        if step == "connect":
            clients[name] = Client(*arguments)
            words = []
        else:
            words = getattr(clients[name], step)(*arguments) or []
        print("ok", *words)
    except Exception as error:
        print("error", *f"{type(error).__name__}: {error}".split())
