"""An asyncio worker that runs as a task during the lifespan of a FastAPI application."""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import FastAPI

import flin.asyncio

client = flin.asyncio.Client.from_url(os.environ["FLIN_URL"])
jobs = client.queue(os.environ["NAME"])
events = client.topic(os.environ["NAME"] + "-events")


async def handle(job: flin.asyncio.Job) -> None:
    await events.publish("job", {"id": job.id})


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    async with client:
        await events.create(1)
        await events.publish("app", {"event": "started"})

        stop = asyncio.Event()
        worker = asyncio.create_task(jobs.work(handle, concurrency=4, stop=stop))
        yield
        stop.set()
        await worker
        print("the worker has stopped")


app = FastAPI(lifespan=lifespan)


@app.post("/")
async def push() -> int:
    return await jobs.push("job")
