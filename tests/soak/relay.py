"""A TCP relay that balances over servers, and can go down or cut connections."""

import contextlib
import socket
import threading


class Relay:
    def __init__(self, address, targets):
        """`targets` returns the addresses to try, in order."""
        self.url = "http://{}:{}".format(*address)
        # Each connection ends after it has carried this many bytes in one direction.
        self.limit = None
        self._targets = targets
        self._is_down = False
        self._sockets = set()
        self._listener = socket.create_server(address)
        threading.Thread(target=self._accept, daemon=True).start()

    @contextlib.contextmanager
    def down(self):
        self._is_down = True
        self.disconnect()
        try:
            yield
        finally:
            self._is_down = False

    @contextlib.contextmanager
    def cutting(self, limit):
        self.limit = limit
        try:
            yield
        finally:
            self.limit = None

    def disconnect(self):
        for connection in list(self._sockets):
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def _accept(self):
        while True:
            client, _ = self._listener.accept()
            threading.Thread(target=self._serve, args=(client,), daemon=True).start()

    def _connect(self):
        for target in [] if self._is_down else self._targets():
            with contextlib.suppress(OSError):
                return socket.create_connection(target)
        return None

    def _serve(self, client):
        with client:
            if not (server := self._connect()):
                return
            with server:
                self._sockets |= {client, server}
                responses = threading.Thread(target=self._copy, args=(server, client), daemon=True)
                responses.start()
                self._copy(client, server)
                responses.join()
                self._sockets -= {client, server}

    def _copy(self, source, sink):
        carried = 0
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while (data := source.recv(65536)) and not self._is_down:
                if (limit := self.limit) is not None:
                    if carried + len(data) > limit:
                        sink.sendall(data[: max(limit - carried, 0)])
                        break
                    carried += len(data)
                sink.sendall(data)
        for connection in (source, sink):
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
