"""The arq job and its producer. run.py describes how they are used."""

import asyncio
import os
import sys

from arq import create_pool
from arq.connections import RedisSettings

SERVER = RedisSettings.from_dsn(os.environ["REDIS_URL"])
# arq does not decode the special characters of a password in a URL.
SERVER.password = os.environ["REDIS_PASSWORD"]


async def record(_context: dict, number: int) -> None:
    with open(os.environ["RECORDS"], "a") as records:
        records.write(f"{number}\n")


class Worker:
    functions = (record,)
    redis_settings = SERVER


async def produce() -> None:
    pool = await create_pool(SERVER)
    for line in sys.stdin:
        job = await pool.enqueue_job("record", int(line))
        assert job is not None, "arq took the new job for a duplicate"


if __name__ == "__main__":
    asyncio.run(produce())
