"""A TCP relay that balances over servers, and can go down, throttle requests, or cut or delay connections."""

import contextlib
import functools
import re
import socket
import threading
import time

SLOW_DOWN = b"HTTP/1.1 503 Slow Down\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"


def nobody(_connection):
    return False


class Relay:
    def __init__(self, address, targets):
        """`targets` returns the addresses to try, in order."""
        self.url = "http://{}:{}".format(*address)
        # Each connection ends after it has carried this many bytes in one direction.
        self.limit = None
        # The number of connections that the limit has ended.
        self.cuts = 0
        self._targets = targets
        self._refuses = nobody
        self._delays = nobody
        self._throttled = None
        self._clients = set()
        self._listener = socket.create_server(address)
        threading.Thread(target=self._accept, daemon=True).start()

    @contextlib.contextmanager
    def down(self, refuses=lambda _connection: True):
        """Closes and refuses the connections that `refuses` selects."""
        self._refuses = refuses
        for connection in filter(refuses, list(self._clients)):
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
        try:
            yield
        finally:
            self._refuses = nobody

    @contextlib.contextmanager
    def cutting(self, limit):
        self.limit = limit
        try:
            yield
        finally:
            self.limit = None

    @contextlib.contextmanager
    def delaying(self, seconds, selects=lambda _connection: True):
        """Delays each direction of the selected connections by `seconds`, and by up to twice that while they are busy."""
        self._delays = functools.cache(lambda connection: selects(connection) and seconds)
        try:
            yield
        finally:
            self._delays = nobody

    @contextlib.contextmanager
    def throttling(self, pattern):
        """Responds with 503 to the requests whose first line begins with a match."""
        self._throttled = re.compile(pattern.encode())
        try:
            yield
        finally:
            self._throttled = None

    def _accept(self):
        while True:
            client, _ = self._listener.accept()
            threading.Thread(target=self._serve, args=(client,), daemon=True).start()

    def _connect(self):
        for target in self._targets():
            with contextlib.suppress(OSError):
                return socket.create_connection(target)
        return None

    def _serve(self, client):
        with client:
            if self._refuses(client) or not (server := self._connect()):
                return
            with server:
                self._clients.add(client)
                responses = threading.Thread(target=self._copy, args=(server, client, client), daemon=True)
                responses.start()
                self._copy(client, server, client)
                responses.join()
                self._clients.remove(client)

    def _copy(self, source, sink, client):
        carried = 0
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while (data := source.recv(65536)) and not self._refuses(source):
                if (throttled := self._throttled) and throttled.match(data):
                    source.sendall(SLOW_DOWN)
                    break
                if delay := self._delays(client):
                    time.sleep(delay)
                if (limit := self.limit) is not None:
                    if carried + len(data) > limit:
                        sink.sendall(data[: max(limit - carried, 0)])
                        self.cuts += 1
                        break
                    carried += len(data)
                sink.sendall(data)
        for connection in (source, sink):
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
