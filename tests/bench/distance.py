"""A TCP relay that adds the latency of a distant site, and counts the requests that pass it."""

import asyncio
import collections
import contextlib
import multiprocessing
import socket

ROUND_TRIP = 0.040
REQUEST_LINE_END = b" HTTP/1.1\r\n"
CLOSE = None


class End(asyncio.Protocol):
    """One socket of a relayed connection. It writes what the other one has read, half a round trip later."""

    def __init__(self):
        self.loop = asyncio.get_running_loop()
        self.transport = self.peer = None
        self.opens_at = 0
        # Each chunk waits with the time when it is due, so a delay does not limit the throughput.
        self.queue = collections.deque()

    def connection_made(self, transport):
        self.transport = transport
        transport.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def data_received(self, data):
        self.peer.send(data)

    def connection_lost(self, _error):
        self.peer.send(CLOSE)

    def send(self, data):
        due = max(self.loop.time(), self.opens_at) + ROUND_TRIP / 2
        self.queue.append((due, data))
        if len(self.queue) == 1:
            self.loop.call_at(due, self.flush)

    def flush(self):
        if not self.transport:
            return
        while self.queue and self.queue[0][0] <= self.loop.time():
            _, data = self.queue.popleft()
            if data is CLOSE:
                self.transport.close()
            elif not self.transport.is_closing():
                self.transport.write(data)
        if self.queue:
            self.loop.call_at(self.queue[0][0], self.flush)


class ClientEnd(End):
    def __init__(self, port, counter):
        super().__init__()
        self.port, self.counter = port, counter
        self.peer = End()
        self.peer.peer = self
        # The TCP handshake of a real link takes one round trip.
        self.peer.opens_at = self.loop.time() + ROUND_TRIP

    def connection_made(self, transport):
        super().connection_made(transport)
        self.connecting = self.loop.create_task(self.connect())

    async def connect(self):
        try:
            await self.loop.create_connection(lambda: self.peer, "127.0.0.1", self.port)
        except OSError:
            self.send(CLOSE)
        self.peer.flush()

    def data_received(self, data):
        self.counter.value += data.count(REQUEST_LINE_END)
        super().data_received(data)


async def serve(listener, port, counter):
    server = await asyncio.get_running_loop().create_server(lambda: ClientEnd(port, counter), sock=listener, backlog=1024)
    await server.serve_forever()


class Relay:
    def __init__(self, port, counter):
        self.port, self._counter = port, counter
        self.url = f"http://127.0.0.1:{port}"

    def requests(self):
        """The HTTP/1.1 requests that clients have sent so far."""
        return self._counter.value


@contextlib.contextmanager
def distant(port):
    """Relays to a loopback port. The relay is a process, so that the benchmark's threads do not delay it."""
    fork = multiprocessing.get_context("fork")
    counter = fork.RawValue("Q")
    with socket.create_server(("127.0.0.1", 0), backlog=1024) as listener:
        process = fork.Process(target=lambda: asyncio.run(serve(listener, port, counter)), daemon=True)
        process.start()
        try:
            yield Relay(listener.getsockname()[1], counter)
        finally:
            process.kill()
            process.join()
