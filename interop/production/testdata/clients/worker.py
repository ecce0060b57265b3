"""Runs a worker of worker_linux_test.go. argv[1] has its settings as JSON.

It prints "failed JOB" for each result whose publish has failed.
"""

import asyncio
import json
import random
import sys

import nsq

settings = json.loads(sys.argv[1])
secured = {"tls_v1": True, "tls_options": settings["tls"]}
loop = asyncio.new_event_loop()
asyncio.set_event_loop(loop)


def handle(message: nsq.Message) -> None:
    message.enable_async()
    loop.call_later(random.uniform(*settings["work"]), publish, message)


def publish(message: nsq.Message) -> None:
    def done(connection: object, response: object) -> None:
        failed = isinstance(response, nsq.Error)
        if failed:
            print("failed", message.body.decode(), flush=True)
        if settings["careful"] and failed:
            message.requeue(delay=settings["requeue"], backoff=False)
        elif settings["careful"]:
            message.finish()

    writer.pub(settings["results"], message.body, done)
    if not settings["careful"]:
        message.finish()


writer = nsq.Writer([settings["address"]], reconnect_interval=0.05, **secured)
reader = nsq.Reader(
    topic=settings["jobs"], channel=settings["channel"],
    message_handler=handle, max_in_flight=settings["handlers"],
    lookupd_http_addresses=settings["members"], lookupd_poll_interval=1,
    **secured,
)
nsq.run()
