"""A WSGI application that has used its client by the time gunicorn forks."""

import os
from collections.abc import Callable

import flin

client = flin.Client.from_url(os.environ["FLIN_URL"])
jobs = client.queue(os.environ["NAME"])
events = client.topic(os.environ["NAME"] + "-events")

events.create(1)
events.publish("app", {"event": "started"})


def handle(job: flin.Job) -> None:
    events.publish("job", {"id": job.id})


def app(_: object, start_response: Callable[..., object]) -> list[bytes]:
    number = jobs.push("job")
    start_response("200 OK", [])
    return [b"%d" % number]
