"""A TCP relay that delays, limits, counts or cuts off the traffic to a loopback port."""

import asyncio
import collections
import ctypes
import multiprocessing
import socket
from typing import Any

ROUND_TRIP = 0.040
REQUEST_LINE_END = b" HTTP/1.1\r\n"
# A limited connection reads this far ahead, so that late wake-ups do not lower its rate.
BACKLOG_SECONDS = 0.02
CLOSE = b""


class Shared(ctypes.Structure):
    """The memory that a link shares with its process."""

    _fields_ = [(name, ctypes.c_uint64) for name in ("rate", "sent", "received", "requests")]


class End(asyncio.Protocol):
    """One socket of a relayed connection. It writes what its peer has read, half a round trip later."""

    peer: End

    def __init__(self, link: Link) -> None:
        self.link, self.loop = link, asyncio.get_running_loop()
        self.transport: Any = None
        self.opens_at = self.busy_until = 0.0
        self.is_blocked = False
        # Each chunk waits with the time when it is due, so a delay does not limit the throughput.
        self.queue: collections.deque[tuple[float, bytes]] = collections.deque()

    def connection_made(self, transport: Any) -> None:
        self.transport = transport
        transport.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def data_received(self, data: bytes) -> None:
        self.peer.send(data)

    def connection_lost(self, _error: Exception | None) -> None:
        self.peer.send(CLOSE)

    def pause_writing(self) -> None:
        self.is_blocked = True

    def resume_writing(self) -> None:
        self.is_blocked = False
        self.throttle_peer()

    def throttle_peer(self) -> None:
        """Stops reading while the receiver or the rate limit is behind."""
        if not self.peer.transport:
            return
        if self.is_blocked or self.busy_until > max(self.loop.time(), self.opens_at) + BACKLOG_SECONDS:
            self.peer.transport.pause_reading()
        else:
            self.peer.transport.resume_reading()

    def send(self, data: bytes) -> None:
        rate = self.link.shared.rate
        self.busy_until = max(self.loop.time(), self.opens_at, self.busy_until) + (len(data) / rate if rate else 0)
        self.queue.append((self.busy_until + self.link.round_trip / 2, data))
        if len(self.queue) == 1:
            self.loop.call_at(self.queue[0][0], self.flush)
        self.throttle_peer()

    def flush(self) -> None:
        if not self.transport:
            return
        while self.queue and self.queue[0][0] <= self.loop.time():
            _, data = self.queue.popleft()
            if data == CLOSE:
                self.transport.close()
            elif not self.transport.is_closing():
                self.write(data)
        if self.queue:
            self.loop.call_at(self.queue[0][0], self.flush)
        self.throttle_peer()

    def write(self, data: bytes) -> None:
        self.transport.write(data)


class ClientEnd(End):
    def __init__(self, link: Link) -> None:
        super().__init__(link)
        self.peer = End(link)
        self.peer.peer = self
        # The TCP handshake of a real link takes one round trip.
        self.peer.opens_at = self.loop.time() + link.round_trip

    def connection_made(self, transport: Any) -> None:
        super().connection_made(transport)
        self.connecting = self.loop.create_task(self.connect())

    async def connect(self) -> None:
        try:
            await self.loop.create_connection(lambda: self.peer, "127.0.0.1", self.link.target)
        except OSError:
            self.send(CLOSE)
        self.peer.flush()

    def data_received(self, data: bytes) -> None:
        self.link.shared.sent += len(data)
        self.link.shared.requests += data.count(REQUEST_LINE_END)
        super().data_received(data)

    def write(self, data: bytes) -> None:
        self.link.shared.received += len(data)
        super().write(data)


class Link:
    """Relays during a `with` block. The relay is a process, so that the benchmark's threads do not delay it."""

    def __init__(self, target: int, round_trip: float = 0, rate: int = 0) -> None:
        self.target, self.round_trip = target, round_trip
        self.shared = multiprocessing.RawValue(Shared, rate)

    def __enter__(self) -> Link:
        with socket.create_server(("127.0.0.1", 0), backlog=1024) as listener:
            self.port = listener.getsockname()[1]
            self.url = f"http://127.0.0.1:{self.port}"
            fork = multiprocessing.get_context("fork")
            self._process = fork.Process(target=lambda: asyncio.run(self._serve(listener)), daemon=True)
            self._process.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.cut()

    async def _serve(self, listener: socket.socket) -> None:
        server = await asyncio.get_running_loop().create_server(lambda: ClientEnd(self), sock=listener, backlog=1024)
        await server.serve_forever()

    def limit(self, rate: int) -> None:
        """Sets the bytes per second that each connection carries in each direction."""
        self.shared.rate = rate

    def cut(self) -> None:
        """Ends all connections and refuses new ones."""
        self._process.kill()
        self._process.join()

    def sent(self) -> int:
        """The bytes that clients have sent so far."""
        return self.shared.sent

    def received(self) -> int:
        """The bytes that clients have received so far."""
        return self.shared.received

    def requests(self) -> int:
        """The unencrypted HTTP/1.1 requests that clients have sent so far."""
        return self.shared.requests


def distant(port: int, rate: int = 0) -> Link:
    """A link to another site."""
    return Link(port, ROUND_TRIP, rate)
