"""A stand-in for the part of pynsq's API that the tests use.

pynsq is not in Debian. This module sends the same requests to a real cluster,
and verifies certificates in the same way: nsqd's with tls_options and the
dialled host, and a member's with the system's CAs. Other options are errors.

As in pynsq, pub does not wait for its response, and an error fails all
outstanding publishes. A reader shuffles the members, and queries only the next
one in each interval. There is no backoff and no limit on attempts.
"""

import asyncio
import contextlib
import itertools
import json
import random
import ssl
import struct
import urllib.request
from collections.abc import AsyncIterator, Callable

RESPONSE, ERROR, MESSAGE = range(3)
Options = dict[str, str]
Callback = Callable[[object, object], None]


class Error(Exception):
    pass


class Connection:
    def __init__(self, reader: asyncio.StreamReader,
                 writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer

    async def start_tls(self, host: str, ca_certs: str, certfile: str,
                        keyfile: str) -> None:
        context = ssl.create_default_context(cafile=ca_certs)
        context.maximum_version = ssl.TLSVersion.TLSv1_2  # as in pynsq
        context.load_cert_chain(certfile, keyfile)
        await self.writer.start_tls(context, server_hostname=host)
        await self.receive()

    def send(self, command: str, body: bytes | None = None) -> None:
        data = b"" if body is None else struct.pack(">I", len(body)) + body
        if not self.writer.is_closing():
            self.writer.write(command.encode() + b"\n" + data)

    async def receive(self) -> bytes:
        """Returns the next response or message, and answers heartbeats."""
        while True:
            size, kind = struct.unpack(">II", await self.reader.readexactly(8))
            data = await self.reader.readexactly(size - 4)
            if kind == ERROR:
                raise Error(data.decode())
            if data != b"_heartbeat_":
                return data
            self.send("NOP")


@contextlib.asynccontextmanager
async def connect(address: str, tls_v1: bool,
                  tls_options: Options) -> AsyncIterator[Connection]:
    host, port = address.split(":")
    connection = Connection(*await asyncio.open_connection(host, port))
    with contextlib.closing(connection.writer):
        connection.writer.write(b"  V2")
        identity = {"feature_negotiation": True, "tls_v1": tls_v1}
        connection.send("IDENTIFY", json.dumps(identity).encode())
        if json.loads(await connection.receive())["tls_v1"]:
            await connection.start_tls(host, **tls_options)
        yield connection


class Writer:
    def __init__(self, addresses: list[str], reconnect_interval: float,
                 tls_v1: bool, tls_options: Options) -> None:
        self.tls = tls_v1, tls_options
        self.connection: Connection | None = None
        self.error = Error("not connected yet")
        self.outstanding: list[Callback] = []
        self.task = asyncio.get_event_loop().create_task(
            self.stay_connected(addresses[0], reconnect_interval))

    async def stay_connected(self, address: str, interval: float) -> None:
        while True:
            try:
                async with connect(address, *self.tls) as connection:
                    self.connection = connection
                    while True:
                        response = await connection.receive()
                        self.outstanding.pop(0)(connection, response)
            except (Error, OSError, EOFError) as error:
                self.connection, self.error = None, Error(error)
            while self.outstanding:
                self.outstanding.pop(0)(None, self.error)
            await asyncio.sleep(interval)

    def pub(self, topic: str, body: bytes, callback: Callback) -> None:
        if self.connection is None:
            callback(None, self.error)
            return
        self.outstanding.append(callback)
        self.connection.send(f"PUB {topic}", body)


class Message:
    def __init__(self, connection: Connection, data: bytes) -> None:
        self.connection = connection
        self.id, self.body = data[10:26].decode(), data[26:]

    def enable_async(self) -> None:
        """Does nothing, because only the result True causes a response."""

    def finish(self) -> None:
        self.connection.send(f"FIN {self.id}")

    def requeue(self, delay: int, backoff: bool) -> None:
        self.connection.send(f"REQ {self.id} {delay * 1000}")


class Reader:
    def __init__(self, topic: str, channel: str,
                 message_handler: Callable[[Message], bool | None],
                 max_in_flight: int, lookupd_http_addresses: list[str],
                 tls_v1: bool = False, tls_options: Options | None = None,
                 lookupd_poll_interval: int = 60,
                 lookupd_request_timeout: int = 2,
                 max_tries: int = 5) -> None:
        random.shuffle(lookupd_http_addresses)
        self.topic, self.channel = topic, channel
        self.handler, self.max_in_flight = message_handler, max_in_flight
        self.tls = tls_v1, tls_options or {}
        https = lookupd_http_addresses[0].startswith("https:")
        self.lookup_tls = ssl.create_default_context() if https else None
        self.lookup_timeout = lookupd_request_timeout
        self.consumers: dict[str, asyncio.Task[None]] = {}
        self.task = asyncio.get_event_loop().create_task(
            self.discover(lookupd_http_addresses, lookupd_poll_interval))

    def look_up(self, member: str) -> set[str]:
        url = f"{member}/lookup?topic={self.topic}"
        if "://" not in url:
            url = "http://" + url
        try:
            with urllib.request.urlopen(url, timeout=self.lookup_timeout,
                                        context=self.lookup_tls) as r:
                return {f"{nsqd['broadcast_address']}:{nsqd['tcp_port']}"
                        for nsqd in json.load(r)["producers"]}
        except OSError as error:
            print(f"{url}: {error}", flush=True)
            return set()

    async def discover(self, members: list[str], interval: int) -> None:
        async with asyncio.TaskGroup() as queries:
            jitter = random.random() * 0.3 * interval
            for member in itertools.cycle(members):
                queries.create_task(self.query(member))
                await asyncio.sleep(interval + jitter)
                jitter = 0

    async def query(self, member: str) -> None:
        nsqds = await asyncio.to_thread(self.look_up, member)
        for nsqd in nsqds - self.consumers.keys():
            self.consumers[nsqd] = asyncio.create_task(
                self.consume(nsqd, self.max_in_flight // len(nsqds)))

    async def consume(self, nsqd: str, ready: int) -> None:
        try:
            async with connect(nsqd, *self.tls) as connection:
                connection.send(f"SUB {self.topic} {self.channel}")
                await connection.receive()
                connection.send(f"RDY {ready}")
                while True:
                    message = Message(connection, await connection.receive())
                    if self.handler(message):
                        message.finish()
        except (Error, OSError, EOFError) as error:
            print(f"{nsqd}: {error}", flush=True)
        del self.consumers[nsqd]


def run() -> None:
    asyncio.get_event_loop().run_forever()
