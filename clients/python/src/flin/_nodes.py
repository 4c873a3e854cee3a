"""Chooses the node for each command, and keeps idle connections to the nodes.

The package opens its own redis-py connections with the settings of the caller's client, instead of
sending commands through that client. The client's retries would outlast a call's time limit and
hide lost replies, and its pool is too small for a consumer that waits on 256 shards.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from threading import Lock
from typing import Any

import redis.asyncio
from redis import RedisCluster, exceptions
from redis.crc import key_slot

Address = tuple[str, int]

POOL_OPTIONS = re.compile(r"retry|maint|orig_|oss_cluster|response_callbacks|max_connections")
"""Matches the options that implement redis-py's own retries, pooling and redirection."""


@dataclass(frozen=True, eq=False)
class Node:
    """The settings for connections to one node."""

    connection_class: Any
    options: dict[str, Any]

    @property
    def address(self) -> Address:
        return self.options.get("host", "localhost"), int(self.options.get("port", 6379))

    def __str__(self) -> str:
        if path := self.options.get("path"):
            return str(path)
        host, port = self.address
        return f"{host}:{port}"

    def at(self, address: Address) -> "Node":
        """Returns a node with the same settings and another address."""
        return Node(self.connection_class, {**self.options, "host": address[0], "port": address[1]})

    def open(self) -> Any:
        """Returns a redis-py connection that has not connected yet."""
        return self.connection_class(**self.options)


def is_cluster(client: object) -> bool:
    return isinstance(client, RedisCluster | redis.asyncio.RedisCluster)


def seeds_of(client: Any) -> list[Node]:
    """Returns the nodes that a redis-py client was configured with, or has discovered."""
    if not is_cluster(client):
        pool = client.connection_pool
        return [_node(pool.connection_class, pool.connection_kwargs)]

    known = [*client.nodes_manager.startup_nodes.values(), *client.get_nodes()]
    if isinstance(client, RedisCluster):
        template = seeds_of(client.get_redis_connection(known[-1]))[0]
    else:
        options = dict(client.connection_kwargs)
        template = _node(options.pop("connection_class"), options)

    addresses = dict.fromkeys((node.host, int(node.port)) for node in known)
    return [template.at(address) for address in addresses]


def _node(connection_class: Any, options: dict[str, Any]) -> Node:
    kept = {name: value for name, value in options.items() if not POOL_OPTIONS.match(name)}
    unlimited = {"socket_timeout": None, "socket_connect_timeout": None, "health_check_interval": 0}
    return Node(connection_class, kept | unlimited)


def split_urls(urls: object) -> list[str]:
    """Accepts a URL, a `host:port`, a list of them, or several separated by commas."""
    if isinstance(urls, str):
        # A password may contain commas, so URLs are only split where the next URL begins.
        separator = r",\s*(?=\w+://)" if "://" in urls else r",\s*"
        urls = re.split(separator, urls)

    if not isinstance(urls, Sequence) or not all(isinstance(url, str) for url in urls):
        raise TypeError("url must be a str such as 'redis://host:6380', or a list of them")
    if not urls or not all(urls):
        raise ValueError("url must not be empty")
    return [url if "://" in url else f"redis://{url}" for url in urls]


class Router:
    """Sends everything to one node until it fails, except for slots that were redirected."""

    def __init__(self, seeds: list[Node], cluster: Any) -> None:
        self._seeds = seeds
        self._cluster = cluster
        self._lock = Lock()
        self._nodes = list(seeds)
        self._current = seeds[0]
        self._leaders: dict[int, Node] = {}
        self._idle: dict[Node, list[Any]] = {}
        self.needs_discovery = cluster is not None

    def route(self, key: bytes) -> Node:
        if not self._leaders:
            return self._current
        return self._leaders.get(key_slot(key), self._current)

    def borrow(self, node: Node) -> Any:
        """Returns an idle connection to `node`, or None."""
        with self._lock:
            idle = self._idle.get(node)
            return idle.pop() if idle else None

    def give_back(self, node: Node, socket: Any) -> None:
        with self._lock:
            self._idle.setdefault(node, []).append(socket)

    def take_idle(self, node: Node | None = None) -> list[Any]:
        """Removes and returns the idle connections to `node`, or to all nodes."""
        with self._lock:
            nodes = list(self._idle) if node is None else [node]
            sockets = []
            for each in nodes:
                sockets += self._idle.pop(each, [])
            return sockets

    def avoid(self, node: Node) -> None:
        """Switches from a failed node to the next one. Concurrent failures only switch once."""
        with self._lock:
            self._leaders = {
                slot: leader for slot, leader in self._leaders.items() if leader is not node
            }
            self.needs_discovery = self._cluster is not None
            if node is self._current:
                index = self._nodes.index(node) + 1 if node in self._nodes else 0
                self._current = self._nodes[index % len(self._nodes)]

    def follow(self, key: bytes, error: Exception, sender: Node) -> bool:
        """Records the leader that a `MOVED` error names. Returns False for any other error."""
        if not isinstance(error, exceptions.MovedError) and not str(error).startswith("MOVED "):
            return False

        host, _, port = str(error).split()[-1].rpartition(":")
        with self._lock:
            self._leaders[key_slot(key)] = self._find(host.strip("[]"), int(port), sender)
        return True

    def discover(self, slots: list[Any], sender: Node) -> None:
        """Replaces the known nodes with the seeds and the nodes in a `CLUSTER SLOTS` reply."""
        # Each row holds the first slot, the last slot, the leader and the replicas. The dict
        # removes duplicates and keeps the order.
        addresses: dict[tuple[bytes, int], None] = {}
        for row in slots:
            for host, port, *_ in row[2:]:
                addresses[host or b"", port] = None

        with self._lock:
            found = [self._find(host.decode(), port, sender) for host, port in addresses]
            self._nodes = list(dict.fromkeys(self._seeds + found))
            self.needs_discovery = False

    def _find(self, host: str, port: int, sender: Node) -> Node:
        """Returns the node at this address, and adds it if it is new."""
        address = (host or sender.address[0], port)
        if self._cluster is not None:
            address = self._cluster.nodes_manager.remap_host_port(*address)

        for node in self._nodes:
            if node.address == address:
                return node
        self._nodes.append(sender.at(address))
        return self._nodes[-1]
