"""A stand-in for the part of pynsq's API that the manual's secured example uses.

pynsq is not in Debian. This module sends the same requests to a real cluster,
and verifies certificates in the same way: nsqd's with tls_options and the
dialled host, and a member's with the system's CAs. Other options are errors.
"""

import asyncio
import json
import socket
import ssl
import struct
import threading
import types
import urllib.request

RESPONSE, ERROR, MESSAGE = range(3)


class Error(Exception):
    pass


class Connection:
    def __init__(self, host, port, tls_v1, tls_options):
        self.socket = socket.create_connection((host, int(port)), timeout=60)
        self.socket.sendall(b"  V2")
        identity = {"feature_negotiation": True, "tls_v1": tls_v1}
        self.send("IDENTIFY", json.dumps(identity).encode())
        if json.loads(self.receive()[1])["tls_v1"]:
            self.start_tls(host, **tls_options)

    def start_tls(self, host, ca_certs, certfile, keyfile):
        context = ssl.create_default_context(cafile=ca_certs)
        context.maximum_version = ssl.TLSVersion.TLSv1_2  # as in pynsq
        context.load_cert_chain(certfile, keyfile)
        self.socket = context.wrap_socket(self.socket, server_hostname=host)
        self.receive()

    def send(self, command, body=None):
        data = b"" if body is None else struct.pack(">I", len(body)) + body
        self.socket.sendall(command.encode() + b"\n" + data)

    def read(self, size):
        data = b""
        while len(data) < size:
            part = self.socket.recv(size - len(data))
            if not part:
                raise Error("nsqd closed the connection")
            data += part
        return data

    def receive(self):
        size, kind = struct.unpack(">II", self.read(8))
        data = self.read(size - 4)
        if kind == ERROR:
            raise Error(data.decode())
        return kind, data


class Writer:
    def __init__(self, addresses, reconnect_interval, tls_v1, tls_options):
        host, port = addresses[0].split(":")
        self.connection = Connection(host, port, tls_v1, tls_options)

    def pub(self, topic, body, callback):
        self.connection.send(f"PUB {topic}", body)
        callback(self.connection, self.connection.receive()[1])


class Reader:
    def __init__(self, topic, channel, message_handler, max_in_flight,
                 lookupd_http_addresses, tls_v1, tls_options):
        self.handler = message_handler
        nsqds = set()
        for member in lookupd_http_addresses:
            with urllib.request.urlopen(f"{member}/lookup?topic={topic}") as r:
                for nsqd in json.load(r)["producers"]:
                    nsqds.add((nsqd["broadcast_address"], nsqd["tcp_port"]))

        for host, port in nsqds:
            connection = Connection(host, port, tls_v1, tls_options)
            connection.send(f"SUB {topic} {channel}")
            connection.receive()
            connection.send(f"RDY {max_in_flight // len(nsqds)}")
            threading.Thread(target=self.consume, args=[connection],
                             daemon=True).start()

    def consume(self, connection):
        while True:
            kind, data = connection.receive()
            if kind == RESPONSE:  # a heartbeat
                connection.send("NOP")
            elif self.handler(types.SimpleNamespace(body=data[26:])):
                connection.send("FIN " + data[10:26].decode())


def run():
    asyncio.get_event_loop().run_forever()
