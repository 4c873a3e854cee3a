"""A blocking worker that runs on a thread of a FastAPI application, until its client is closed."""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import FastAPI

import flin

client = flin.Client.from_url(os.environ["FLIN_URL"])
jobs = client.queue(os.environ["NAME"])
events = client.topic(os.environ["NAME"] + "-events")


def handle(job: flin.Job) -> None:
    events.publish("job", {"id": job.id})


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    with client:
        events.create(1)
        events.publish("app", {"event": "started"})

        worker = asyncio.create_task(asyncio.to_thread(jobs.work, handle, concurrency=4))
        yield
    await worker
    print("the worker has stopped")


app = FastAPI(lifespan=lifespan)


@app.post("/")
def push() -> int:
    return jobs.push("job")
