"""Runs a worker of each framework with its default settings until stdin is closed.

    python3 run.py PORT

No worker may exit or log an error, and every job must run exactly once. Nothing is restarted or
added again. The program prints `working` once every worker has run a job, and the numbers of jobs
at the end. The CREDENTIALS variable holds the password as JSON.

Each framework has a file here that defines its job, and that adds one job for each line on stdin
when it is run. A job appends its number to a file, so that the check does not depend on the server.
"""

import contextlib
import json
import os
import re
import select
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path
from urllib.parse import quote

HERE = Path(__file__).resolve().parent
PAUSE_SECONDS = 0.1
TIMEOUT_SECONDS = 120
# Limits the backlog, so that a slow worker finishes soon after the end.
UNFINISHED_MAX = 30
ERROR = re.compile(r"Error|ERROR|\berror\b|Traceback|CRITICAL|TRYAGAIN|UNKNOWNOUTCOME|CLUSTERDOWN|onnection.* lost")


class Framework:
    """A worker, and the producer that keeps it busy."""

    def __init__(self, name: str, directory: Path, jobs_per_second: int) -> None:
        self.name = name
        self.directory = directory
        self.interval = 1 / jobs_per_second
        self.records = directory / f"{name}.records"
        self.records.touch()
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.added = 0
        self.added_at = 0.0

    def start(self, role: str, command: list[str], variables: dict[str, str]) -> None:
        with self.log(role).open("wb") as log:
            self.processes[role] = subprocess.Popen(
                command,
                bufsize=0,
                cwd=HERE,
                env={**os.environ, **variables, "RECORDS": str(self.records)},
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def kill(self) -> None:
        for process in self.processes.values():
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def log(self, role: str) -> Path:
        return self.directory / f"{self.name}-{role}.log"

    def runs(self) -> Counter[int]:
        return Counter(int(line) for line in self.records.read_text().split("\n")[:-1])

    def unfinished(self) -> set[int]:
        return set(range(self.added)) - set(self.runs())

    def add_job_if_due(self) -> None:
        now = time.monotonic()
        if now - self.added_at >= self.interval and len(self.unfinished()) < UNFINISHED_MAX:
            self.processes["producer"].stdin.write(b"%d\n" % self.added)
            self.added += 1
            self.added_at = now

    def check_processes(self) -> None:
        for role, process in self.processes.items():
            log = self.log(role).read_text(errors="replace")
            assert process.poll() is None, f"the {role} of {self.name} has exited:\n{log[-3000:]}"
            if found := ERROR.search(log):
                excerpt = log[max(found.start() - 500, 0) :][:3000]
                raise AssertionError(f"the {role} of {self.name} has logged an error:\n{excerpt}")


def start_all(port: str, directory: Path, cleanup: contextlib.ExitStack) -> list[Framework]:
    password = json.loads(os.environ["CREDENTIALS"])["password"]
    url = f"redis://:{quote(password, safe='')}@127.0.0.1:{port}"
    python = sys.executable

    # RQ connects once for each job, which is expensive through a forwarded port.
    programs = [
        ("arq", 10, [python, "-m", "arq", "arq_job.Worker"], [python, "arq_job.py"]),
        ("BullMQ", 10, ["node", "bullmq_job.js", "worker"], ["node", "bullmq_job.js"]),
        ("Celery", 10, [python, "-m", "celery", "--app", "celery_job", "worker"], [python, "celery_job.py"]),
        ("RQ", 2, [python, "-m", "rq.cli", "worker", "--url", url], [python, "rq_job.py"]),
        ("Sidekiq", 10, ["sidekiq", "-r", "./sidekiq_job.rb"], ["ruby", "sidekiq_job.rb"]),
    ]

    frameworks = []
    for name, jobs_per_second, worker, producer in programs:
        variables = {"REDIS_URL": url, "PYTHONUNBUFFERED": "1", "PYTHONDONTWRITEBYTECODE": "1"}
        if name == "arq":
            variables |= {"PYTHONPATH": os.environ["ARQ_PYTHONPATH"], "REDIS_PASSWORD": password}

        framework = Framework(name, directory, jobs_per_second)
        cleanup.callback(framework.kill)
        framework.start("worker", worker, variables)
        framework.start("producer", producer, variables)
        frameworks.append(framework)
    return frameworks


def finish_jobs(frameworks: list[Framework]) -> None:
    """Waits until all jobs have run."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    for framework in frameworks:
        while lost := framework.unfinished():
            framework.check_processes()
            assert time.monotonic() < deadline, f"{framework.name} has lost the jobs {sorted(lost)}"
            time.sleep(PAUSE_SECONDS)


def add_jobs_until_stopped(frameworks: list[Framework]) -> None:
    checked_at = 0.0
    while not select.select([sys.stdin], [], [], PAUSE_SECONDS)[0]:
        # The logs grow long, so they are only read once in a while.
        if time.monotonic() - checked_at > 5:
            checked_at = time.monotonic()
            for framework in frameworks:
                framework.check_processes()

        for framework in frameworks:
            # The next check reports a producer that has exited, along with its log.
            with contextlib.suppress(BrokenPipeError):
                framework.add_job_if_due()


def main(port: str) -> None:
    with contextlib.ExitStack() as cleanup:
        directory = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        frameworks = start_all(port, directory, cleanup)
        for framework in frameworks:
            framework.add_job_if_due()
        finish_jobs(frameworks)
        print("working", flush=True)

        add_jobs_until_stopped(frameworks)
        finish_jobs(frameworks)

        for framework in frameworks:
            framework.check_processes()
            repeated = [job for job, count in framework.runs().items() if count > 1]
            assert not repeated, f"{framework.name} has run the jobs {repeated} more than once"
    print(", ".join(f"{framework.added} {framework.name} jobs" for framework in frameworks))


if __name__ == "__main__":
    main(sys.argv[1])
