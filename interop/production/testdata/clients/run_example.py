"""Runs the secured example in the file argv[1] until its message arrives."""

import asyncio
import pathlib
import random
import sys

import nsq

BODY = b"from Python"
loop = asyncio.new_event_loop()
asyncio.set_event_loop(loop)


def handle(message):
    if message.body == BODY:
        print("received", BODY.decode(), flush=True)
        loop.call_soon_threadsafe(loop.stop)
    return True


def publish():
    example["writer"].pub("orders", BODY, done)


def done(connection, response):
    if isinstance(response, nsq.Error):  # also until a connection is open
        print("retrying:", response, flush=True)
        loop.call_later(0.25, publish)


random.shuffle = lambda members: None  # pynsq then begins with nsq1
example = {"nsq": nsq, "handle": handle}
exec(pathlib.Path(sys.argv[1]).read_text(), example)
publish()
nsq.run()
