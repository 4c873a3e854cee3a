"""Runs a scenario with Valkey GLIDE. ../README.md describes the arguments and the output."""

import re
import threading
from collections.abc import Sequence
from typing import Any

import glide_sync as glide

import scenario
from glide_commands import call, send
from scenario import Command, Invocation, Step

Client = glide.GlideClient | glide.GlideClusterClient

TIMEOUT_MS = 10_000
"""Replaces the default of 250 ms, which a busy test machine can exceed."""


def connect(invocation: Invocation) -> Client:
    options: dict[str, Any] = {
        "addresses": [glide.NodeAddress(invocation.host, invocation.port)],
        "protocol": glide.ProtocolVersion[f"RESP{invocation.protocol}"],
        "request_timeout": TIMEOUT_MS,
    }
    if invocation.cluster:
        return glide.GlideClusterClient.create(glide.GlideClusterClientConfiguration(**options))
    return glide.GlideClient.create(glide.GlideClientConfiguration(**options))


def play(client: Client, other: Client, step: Step) -> Any:
    if "transaction" in step:
        if "watch" in step:
            client.watch(step["watch"])
        if "meanwhile" in step:
            call(other, step["meanwhile"])
        return run_batch(client, step["transaction"], is_atomic=True)

    if "pipeline" in step:
        return run_batch(client, step["pipeline"], is_atomic=False)
    if "iterate" in step:
        return iterate(client, step["iterate"])

    if "meanwhile" in step:
        threading.Timer(scenario.MEANWHILE_DELAY_SECONDS, call, (other, step["meanwhile"])).start()
    return send(client, step["raw"]) if "raw" in step else call(client, step["do"])


def run_batch(client: Any, commands: Sequence[Command], *, is_atomic: bool) -> Any:
    is_cluster = isinstance(client, glide.GlideClusterClient)
    batch = glide.ClusterBatch(is_atomic) if is_cluster else glide.Batch(is_atomic)
    for command in commands:
        call(batch, command)
    return client.exec(batch, raise_on_error=False)


def iterate(client: Client, command: Command) -> Any:
    name = command[0]
    arguments, options = scenario.split(command)
    if "type" in options:
        options["type"] = glide.ObjectType[options["type"].decode().upper()]

    spans_nodes = name == "SCAN" and isinstance(client, glide.GlideClusterClient)
    cursor: Any = glide.ClusterScanCursor() if spans_nodes else b"0"  # type: ignore[no-untyped-call]
    found = []
    while True:
        cursor, page = getattr(client, name.lower())(*arguments, cursor, **options)
        found += page
        if cursor.is_finished() if spans_nodes else cursor == b"0":
            return scenario.pairs(found) if name == "HSCAN" else found


def describe(error: Exception) -> str:
    """Restores the server's message, whose error code GLIDE rewrites."""
    if not isinstance(error, glide.RequestError):
        return f"{type(error).__name__}: {error}"

    message = re.sub(r"^(An error was signalled by the server:? - )?ResponseError:", "ERR", str(error))
    return re.sub(r"^([A-Z]+): ", r"\1 ", message)


def main() -> None:
    invocation = scenario.parse_arguments()
    client = connect(invocation)
    other = connect(invocation)
    scenario.run(invocation.path, lambda step: play(client, other, step), describe)


if __name__ == "__main__":
    main()
