"""The RQ job and its producer. run.py describes how they are used."""

import os
import sys

from redis import Redis
from rq import Queue


def record(number: int) -> None:
    with open(os.environ["RECORDS"], "a") as records:
        records.write(f"{number}\n")


if __name__ == "__main__":
    # By default, redis-py waits only five seconds, which a slow election can exceed.
    queue = Queue(connection=Redis.from_url(os.environ["REDIS_URL"], socket_timeout=60))
    for line in sys.stdin:
        queue.enqueue("rq_job.record", int(line))
