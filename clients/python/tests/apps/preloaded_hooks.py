"""The gunicorn configuration that runs a Flin worker in each of its processes."""

import threading
from typing import Any

stop = threading.Event()


def post_worker_init(worker: Any) -> None:
    from preloaded import handle, jobs

    worker.jobs = threading.Thread(target=jobs.work, args=[handle], kwargs={"stop": stop})
    worker.jobs.start()


def worker_exit(_: object, worker: Any) -> None:
    if hasattr(worker, "jobs"):
        stop.set()
        worker.jobs.join()
        print("the worker has stopped")
