"""One process in the conformance test, as specified in `xtask/src/workers/conformance.rs`."""

import os
import sys
import time

import flin

role, name, process, count = sys.argv[1:]
client = flin.Client.from_url(os.environ["FLIN_URL"])
queue, topic = client.queue(f"{name}-jobs"), client.topic(f"{name}-events")


def note(event, number):
    os.write(1, f"{event} {process} {number}\n".encode())


def run(job):
    number = int(job.payload)
    note("start", number)
    if number % 50 == 7 and job.deliveries == 1:
        raise RuntimeError("not this time")
    time.sleep(int(job.headers[b"ms"]) / 1000)
    note("done", number)


if role == "produce":
    for number in range(int(count)):
        queue.push(str(number), group=str(number % 10), headers={"ms": "100"})
        topic.publish(str(number % 10), {"number": number})
        time.sleep(0.02)
elif role == "work":
    queue.work(run, concurrency=4, lease=8)
else:
    topic.consume("readers", lambda entry: note("entry", int(entry.fields[b"number"])))
