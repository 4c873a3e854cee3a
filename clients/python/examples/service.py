import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import uvicorn
from fastapi import FastAPI

import flin.asyncio

client = flin.asyncio.Client.from_url(os.environ["FLIN_URL"])


async def send(job: flin.asyncio.Job) -> None:
    print(f"sending {job.payload.decode()}")


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with client:
        stop = asyncio.Event()
        worker = asyncio.create_task(client.queue("mails").work(send, stop=stop))
        yield
        stop.set()
        await worker


uvicorn.run(FastAPI(lifespan=lifespan), port=int(os.environ["PORT"]))
