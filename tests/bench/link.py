"""A TCP proxy in front of the object store that counts, limits or cuts off its responses."""

import contextlib
import socket
import threading
import time

CHUNK_BYTES = 1 << 18


class Link:
    """Forwards connections to a loopback port during a `with` block."""

    def __init__(self, port):
        # Bytes per second that each connection receives from the store, if limited.
        self.rate = None
        self._target = port
        self._received = self._sent = 0
        self._lock = threading.Lock()
        self._sockets = set()
        self._listener = socket.create_server(("127.0.0.1", 0), backlog=1024)
        self.port = self._listener.getsockname()[1]

    def __enter__(self):
        threading.Thread(target=self._accept, daemon=True).start()
        return self

    def __exit__(self, *_):
        self.cut()
        self._listener.close()

    def received(self):
        """The bytes that the store has sent so far."""
        with self._lock:
            return self._received

    def sent(self):
        """The bytes that clients have sent so far."""
        with self._lock:
            return self._sent

    def cut(self):
        """Ends all connections and refuses new ones."""
        with self._lock:
            shut_down(self._listener, *self._sockets)

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                threading.Thread(target=self._serve, args=(client,), daemon=True).start()

    def _serve(self, client):
        with contextlib.suppress(OSError), client, socket.create_connection(("127.0.0.1", self._target)) as store:
            for end in (client, store):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            with self._lock:
                self._sockets.add(client)
            requests = threading.Thread(target=self._forward, args=(client, store, False), daemon=True)
            requests.start()
            self._forward(store, client, True)
            requests.join()
            with self._lock:
                self._sockets.remove(client)

    def _forward(self, source, sink, is_response):
        buffer, due = memoryview(bytearray(CHUNK_BYTES)), 0.0
        with contextlib.suppress(OSError):
            while count := source.recv_into(buffer):
                sink.sendall(buffer[:count])
                if not is_response:
                    with self._lock:
                        self._sent += count
                    continue
                with self._lock:
                    self._received += count
                if self.rate:
                    # A connection may catch up 10 ms, which compensates for late wake-ups.
                    due = max(due, time.monotonic() - 0.01) + count / self.rate
                    time.sleep(max(due - time.monotonic(), 0))
        shut_down(source, sink)


def shut_down(*sockets):
    for end in sockets:
        with contextlib.suppress(OSError):
            end.shutdown(socket.SHUT_RDWR)
