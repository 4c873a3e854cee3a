"""Records logs with a released version of Flin, and hashes of the rows that it stores.

    pip install redis lz4 zstandard
    python -B record.py RELEASE LIBROCKSDB [LEVEL...]

RELEASE is the folder with `flin-node` and `flin` of 0.3.0. LIBROCKSDB is the shared library of a
RocksDB that is as new as theirs, such as `lib/librocksdb.so` of conda-forge's `rocksdb`. The nodes
listen on 127.0.0.1, ports 7380 to 7404. `../it/recorded_logs/mod.rs` describes the results.

Never replace a recording to make a test pass. A new level gets a new one.
"""

import hashlib
import itertools
import json
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from pathlib import Path

import zstandard

import workload
from data_directory import read_log, read_rows
from workload import GRPC_PORT, HOST, RESP_PORT, Client

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[3]
ARCHIVE = ROOT / "crates/backup/tests/recorded-archive"
NODES = range(3)
PORT_NAMES = ["resp", "grpc", "http", "peer", "cluster-resp"]


class Cluster:
    """Three nodes in a folder. The log and the rows are those of the first."""

    def __init__(self, release: Path, rocksdb: Path, folder: Path) -> None:
        self.release, self.rocksdb, self.folder = release, rocksdb, folder
        self.nodes: list[subprocess.Popen[bytes]] = []
        self.stops: list[str] = []

    def unpack(self, level: int) -> None:
        """Takes over a cluster of 0.1.0 or 0.2.0. It keeps its level until it is finalized."""
        sample = ROOT / f"node/tests/stored-data/format-{level}.tar.zst"
        subprocess.run(["tar", "xf", sample, "--strip-components=1", "-C", self.folder], check=True)
        self.note_rows(f"as 0.{level}.0 left them")

    def form(self, partitions: int) -> None:
        command = [str(self.release / "flin-node"), "dev", f"--data={self.folder}"]
        command += [f"--base-port={RESP_PORT}", f"--partitions={partitions}"]
        self.nodes.append(subprocess.Popen(command, stdout=subprocess.DEVNULL))
        self.wait_until_healthy()
        self.end(signal.SIGTERM)

    def start_node(self, node: int, *flags: str) -> None:
        command = [str(self.release / "flin-node"), "server", f"--node-name=node-{node}"]
        command += [f"--data-dir=node-{node}", "--bootstrap-file=cluster.json", "--allow-no-auth"]
        command += [f"--{name}-address={address(node, name)}" for name in PORT_NAMES]
        command += ["--shutdown-grace-ms=3000", *flags]
        with (self.folder / f"node-{node}.log").open("a") as log:
            self.nodes.append(subprocess.Popen(command, cwd=self.folder, stdout=log, stderr=log))

    def start(self, *flags: str) -> None:
        for node in NODES:
            self.start_node(node, *flags)
        self.wait_until_healthy()

    def wait_until_healthy(self) -> None:
        status = self.command("cluster", "status")
        wait_until(lambda: subprocess.run(status, capture_output=True, check=False).returncode == 0)
        time.sleep(3)

    def end(self, how: signal.Signals) -> None:
        for node in self.nodes:
            node.send_signal(how)
        while self.nodes:
            self.nodes.pop().wait()

    def stop(self, title: str) -> None:
        # The first node may be a follower, which applies entries a little later.
        time.sleep(1.5)
        self.end(signal.SIGTERM)
        self.note_rows(title)

    def command(self, *arguments: str) -> list[str]:
        return [str(self.release / "flin"), f"--address={HOST}:{GRPC_PORT}", *arguments]

    def flin(self, *arguments: str) -> bytes:
        return subprocess.check_output(self.command(*arguments))

    def rows(self) -> list[tuple[bytes, bytes]]:
        return read_rows(self.folder / "node-0", self.rocksdb)

    def note_rows(self, title: str) -> None:
        print(title)
        partitions = itertools.groupby(self.rows(), lambda row: row[0][:2])
        lines = [describe(list(rows)) for _, rows in partitions]
        self.stops.append("\n".join([title, *lines]) + "\n")

    def save(self, level: int) -> None:
        # A new cluster of level 3 replaces its first groups and their partitions before any write.
        log = b"".join(
            struct.pack(">HI", group, len(entry)) + entry
            for group, entries in sorted(read_log(self.folder / "node-0").items())
            if any(entries)
            for entry in entries
        )
        (HERE / f"level-{level}.log.zst").write_bytes(zstandard.compress(log, 19))
        (HERE / f"level-{level}.rows").write_text("\n".join(self.stops))


def address(node: int, name: str) -> str:
    return f"{HOST}:{RESP_PORT + 10 * node + PORT_NAMES.index(name)}"


def describe(rows: list[tuple[bytes, bytes]]) -> str:
    """The record of a partition, and the number and hash of the rows in each other key space."""
    words: list[str] = []
    for space, found in itertools.groupby(rows, lambda row: chr(row[0][2])):
        pairs = list(found)
        if space == "M":
            words.insert(0, pairs[0][1].hex())
            continue
        content = b"".join(struct.pack(">I", len(part)) + part for pair in pairs for part in pair)
        words.append(f"{space}:{len(pairs)}:{hashlib.sha256(content).hexdigest()[:12]}")
    return " ".join(words)


def wait_until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline, "the cluster does not get there"
        time.sleep(0.5)


def abandon_transactions(cluster: Cluster) -> None:
    """Kills the nodes until that leaves intents, and waits until the leaders have ended them."""
    has_intents = False
    while not has_intents:
        writer = threading.Thread(target=workload.write_until_killed)
        writer.start()
        time.sleep(0.05)
        cluster.end(signal.SIGKILL)
        writer.join()

        # A node alone applies its log, but cannot end a transaction.
        cluster.start_node(0)
        time.sleep(3)
        cluster.end(signal.SIGTERM)
        has_intents = any(key[2:3] == b"P" for key, _ in cluster.rows())
        if has_intents:
            cluster.note_rows("with prepared transactions")
        cluster.start()

    # Outcomes that no coordinator asks for are kept for 30 seconds.
    time.sleep(33)


def set_groups(cluster: Cluster, count: int) -> None:
    """Splits or merges Raft groups."""
    cluster.flin("cluster", "raft-groups", f"--set={count}")

    def is_done() -> bool:
        status = json.loads(cluster.flin("--output=json", "cluster", "raft-groups"))
        return len(status["groups"]) == count and not status["handovers"]

    wait_until(is_done)
    time.sleep(3)


def restore(cluster: Cluster, store: Path) -> None:
    Client()("FLUSHALL")
    cluster.flin("backup", f"--store={store}", "restore", "--time=latest")
    Client()("Q.PUSH", "queue", "its id is above the restored ones")


def record_level_1(cluster: Cluster) -> None:
    cluster.unpack(1)
    cluster.start()
    workload.write_everything()
    cluster.stop("after every kind of write")


def record_level_2(cluster: Cluster) -> None:
    cluster.unpack(2)
    cluster.start()
    Client()("FLUSHALL")
    workload.write_everything()
    workload.outlast_locks()
    abandon_transactions(cluster)
    cluster.stop("after every kind of write")

    cluster.start()
    cluster.flin("backup", f"--store={cluster.folder / 'backup'}", "create")
    restore(cluster, cluster.folder / "backup")
    cluster.stop("after a restore")

    # Entries of level 3 now meet the rows of level 2.
    cluster.start()
    cluster.flin("cluster", "finalize")
    workload.write_everything()
    set_groups(cluster, 1)
    cluster.stop("after the upgrade to level 3, the same writes again, and merges")

    cluster.start()
    restore(cluster, cluster.folder / "backup")
    cluster.stop("after a restore of the backup of level 2")


def record_level_3(cluster: Cluster) -> None:
    cluster.form(4)
    cluster.start()
    workload.write_everything()
    cluster.stop("after every kind of write, in one Raft group")

    cluster.start()
    set_groups(cluster, 2)
    shutil.rmtree(ARCHIVE, ignore_errors=True)
    Client()("SET", "expires in the archive", "a", "PX", 1500)
    cluster.flin("backup", f"--store={ARCHIVE}", "create", "--name=recorded")
    archive = cluster.command("backup", f"--store={ARCHIVE}", "archive", "--every=10s")
    with subprocess.Popen(archive, stdout=subprocess.DEVNULL) as archiver:
        try:
            workload.write_everything()
            workload.copy_in_pages()
            workload.outlast_locks()
            time.sleep(12)
        finally:
            archiver.terminate()
    abandon_transactions(cluster)
    cluster.stop("after the same writes again, in two Raft groups")

    cluster.start()
    restore(cluster, ARCHIVE)
    set_groups(cluster, 1)
    cluster.stop("after a restore and a merge")

    cluster.start("--evict-above-bytes=1MiB", "--eviction-policy=allkeys-lru")
    cluster.stop("after evictions")


def main() -> None:
    release, rocksdb = (Path(argument).resolve() for argument in sys.argv[1:3])
    recordings = {1: record_level_1, 2: record_level_2, 3: record_level_3}
    # The recording flushes its cluster, so it must never reach another one.
    for node, name in itertools.product(NODES, PORT_NAMES):
        socket.create_server((HOST, int(address(node, name).split(":")[1]))).close()

    for level in [int(argument) for argument in sys.argv[3:]] or recordings:
        with tempfile.TemporaryDirectory() as folder:
            cluster = Cluster(release, rocksdb, Path(folder))
            try:
                recordings[level](cluster)
                cluster.save(level)
            finally:
                cluster.end(signal.SIGKILL)


if __name__ == "__main__":
    main()
