"""The Celery job and its producer. run.py describes how they are used."""

import os
import sys

from celery import Celery

app = Celery("celery_job", broker=os.environ["REDIS_URL"])


@app.task(name="record")
def record(number: int) -> None:
    with open(os.environ["RECORDS"], "a") as records:
        records.write(f"{number}\n")


if __name__ == "__main__":
    for line in sys.stdin:
        record.delay(int(line))
