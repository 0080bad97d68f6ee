"""Pushes and pulls layers of any size without holding them in memory."""

import hashlib
import os
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from threading import Barrier

from gotools import Problem
from wire import Connection, request

MIB = 1 << 20
REPOSITORY = "/v2/bench/app"


class Layer:
    """A unique layer of `mib` MiB."""

    def __init__(self, mib):
        self.size = mib * MIB
        self._block = bytearray(os.urandom(MIB))
        hasher = hashlib.sha256()
        for block in self._blocks():
            hasher.update(block)
        self.digest = "sha256:" + hasher.hexdigest()
        self._get = request("GET", f"{REPOSITORY}/blobs/{self.digest}")

    def _blocks(self):
        for number in range(self.size // MIB):
            self._block[:8] = number.to_bytes(8, "big")
            yield self._block

    def push(self, server):
        """Pushes by POST, PATCH and PUT, and returns the seconds that it took."""
        began = time.monotonic()
        with Connection(server.port) as connection:
            location = connection.ask(request("POST", f"{REPOSITORY}/blobs/uploads/"), expect=202).location()
            head = request("PATCH", location, range(self.size), "application/octet-stream")
            connection.socket.sendall(head)
            for block in self._blocks():
                connection.socket.sendall(block)
            # A registry may copy the whole layer before it responds.
            connection.socket.settimeout(connection.socket.gettimeout() + self.size / (10 * MIB))
            location = connection.answer(head, expect=202).location()
            location += ("&" if "?" in location else "?") + "digest=" + self.digest
            connection.ask(request("PUT", location), expect=201)
        return time.monotonic() - began

    def pull(self, server, timeout=None):
        """Pulls the layer, and returns the seconds that it took."""
        began = time.monotonic()
        self._read(server, self._get, 200, self.size, timeout)
        return time.monotonic() - began

    def pull_together(self, server, clients):
        """Starts all clients together, and returns the seconds that the slowest took."""
        barrier = Barrier(clients)

        def pull(_):
            barrier.wait()
            return self.pull(server)

        with ThreadPoolExecutor(clients) as pool:
            return max(pool.map(pull, range(clients)))

    def pull_in_chunks(self, server, chunk_bytes, connections):
        """Like containerd, requests each chunk with an open range and then closes the connection."""

        def pull(start):
            head = self._get[:-2] + b"Range: bytes=%d-\r\n\r\n" % start
            self._read(server, head, 206, min(chunk_bytes, self.size - start))

        with ThreadPoolExecutor(connections) as pool:
            list(pool.map(pull, range(0, self.size, chunk_bytes)))

    @staticmethod
    def _read(server, head, status, length, timeout=None):
        with Connection(server.port) as connection:
            if timeout:
                connection.socket.settimeout(timeout)
            connection.socket.sendall(head)
            received = b""
            while b"\r\n\r\n" not in received:
                if not (more := connection.socket.recv(4096)):
                    raise Problem(f"{server.name} closed the connection without a response")
                received += more
            if int(received[9:12]) != status:
                raise Problem(f"{server.name} did not respond with {status}: {received[:300]!r}")
            left, buffer = length - len(received.partition(b"\r\n\r\n")[2]), bytearray(MIB)
            while left > 0:
                # MSG_TRUNC discards the bytes in the kernel.
                if not (count := connection.socket.recv_into(buffer, min(left, MIB), socket.MSG_TRUNC)):
                    raise Problem(f"{server.name} ended a response {left} bytes early")
                left -= count
