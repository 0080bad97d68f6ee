"""A mock of Harbor that runs inside the test process, on a loopback port.

    with Harbor() as harbor:                      # harbor.url; log in with state.ADMIN and ADMIN_PASSWORD
        harbor.add_project("shop", quota=1 << 30, prevent_vul="true", severity="high")
        harbor.add_user("alice", "Alice-pass-1")
        harbor.add_member("shop", "alice", "developer")
        harbor.add_robot("shop", "ci", "Ci-secret-1", "pull push", expires=days_ago(-30))
        harbor.set_retention("shop", [rules.retain("latestPushedK", 10, tags="v*")])
        image = harbor.push("shop/web:1.0", pushed=days_ago(30), pulled=days_ago(2))
        harbor.push("shop/web:2.0", artifacts.index("2.0"))
        harbor.sign("shop/web", image)
        harbor.attach("shop/web", image)
        harbor.repository("shop/web").description = "The storefront"

        harbor.faults.outage(3, "/artifacts")
        harbor.faults.before("/artifacts.*page=2", lambda: harbor.delete(f"shop/web@{image.digest}"))
        stall = harbor.faults.stall(image.layers[0])   # then stall.wait(), and release() or cut()
        harbor.version = "v1.10.19"                    # Versions before 2.0 have no /api/v2.0.
        harbor.version = "v2.5.0"                      # Has ChartMuseum, and short pages of artifacts.

        harbor.requests, harbor.writes(), harbor.pull_times(), harbor.export_hashes()

state.py has all seeding methods, faults.py the faults and seed.py ready-made sites. case.py starts a mock and a
Roadstead node for each test.

The responses for `seed_site` were compared with those of Harbor's core, built from its main branch after 2.15.2.
Unlike Harbor, the mock accepts no writes, does not resolve group membership or lock a user after a wrong password,
never marks a tag as immutable, and omits `extra_attrs` and `addition_links`. Its error messages are its own.
"""

from __future__ import annotations

import contextlib
import socket
import socketserver
import ssl
import threading
import time
from http import HTTPStatus

import hashes
import rest_api
from faults import DROP, Faults, Stall, Throttle
from messages import Refusal, Request, Response
from pull_api import PullApi
from state import State


class Harbor(State):
    def __init__(self) -> None:
        super().__init__()
        self.faults = Faults()
        self.requests: list[Request] = []
        self._pull_api = PullApi(self)
        self._server = Server(self)
        self.address = f"127.0.0.1:{self._server.server_address[1]}"
        self.url = f"http://{self.address}"

    def __enter__(self) -> Harbor:
        threading.Thread(target=self._server.serve_forever, args=(0.02,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.faults.clear()
        self._server.shutdown()
        self._server.server_close()
        for connection in list(self._server.connections):
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def serve_tls(self, context: ssl.SSLContext) -> None:
        self._server.socket = context.wrap_socket(self._server.socket, server_side=True)
        self.url = f"https://{self.address}"

    def writes(self) -> list[Request]:
        """Returns the requests that tried to change something. The mock refuses them."""
        return [it for it in self.requests if it.method not in ("GET", "HEAD")]

    def expire_tokens(self) -> None:
        self._pull_api.tokens.clear()

    def export_hashes(self) -> str:
        return hashes.export(self)

    def respond(self, request: Request) -> Response:
        try:
            if request.method not in ("GET", "HEAD"):
                raise Refusal(405, "the mock is read-only")
            if request.path.startswith("/v2"):
                response = self._pull_api.respond(request)
            elif request.path == "/service/token":
                response = self._pull_api.issue_token(request)
            elif request.path.startswith((rest_api.PREFIX, "/api/chartrepo/")) and not self.version.startswith("v1."):
                response = rest_api.respond(self, request)
            elif request.path.startswith("/api/"):
                response = Response(404, b"<html><title>Page Not Found</title></html>", {"Content-Type": "text/html"})
            else:
                response = Response(200, b"<html><title>Harbor</title></html>", {"Content-Type": "text/html"})
        except Refusal as refusal:
            response = refusal.response
        if request.path.startswith("/v2"):
            response.headers["Docker-Distribution-Api-Version"] = "registry/2.0"
        return response


class Server(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 256

    def __init__(self, harbor: Harbor) -> None:
        super().__init__(("127.0.0.1", 0), Connection)
        self.harbor = harbor
        self.connections: set[socket.socket] = set()


class Connection(socketserver.StreamRequestHandler):
    """Speaks HTTP/1.1 directly, because the header parser of `http.server` would dominate a benchmark."""

    disable_nagle_algorithm = True
    server: Server

    def handle(self) -> None:
        self.server.connections.add(self.connection)
        with contextlib.suppress(ConnectionError):
            while (request := self._read()) and self._serve(request):
                pass
        self.server.connections.discard(self.connection)

    def _read(self) -> Request | None:
        # A TLS handshake starts with another byte, and may never send a line end.
        if not self.rfile.peek(1)[:1].isalpha():
            return None
        words = self.rfile.readline().decode("latin-1").split()
        headers: dict[str, str] = {}
        while line := self.rfile.readline().decode("latin-1").strip():
            name, _, value = line.partition(":")
            headers[name.lower()] = ", ".join(filter(None, (headers.get(name.lower()), value.strip())))
        self.rfile.read(int(headers.get("content-length", 0)))
        return Request(words[0], words[1], headers) if len(words) == 3 else None

    def _serve(self, request: Request) -> bool:
        """Returns whether the connection stays open."""
        harbor = self.server.harbor
        with harbor.lock:
            harbor.requests.append(request)
            fault = harbor.faults.fire(request)
            response = fault if isinstance(fault, Response) else harbor.respond(request)
        request.status = response.status
        if response.status == DROP:
            return False
        lines = [f"HTTP/1.1 {response.status} {HTTPStatus(response.status).phrase}"]
        lines += [
            f"{name}: {value}" for name, value in {**response.headers, "Content-Length": len(response.body)}.items()
        ]
        head = "\r\n".join([*lines, "", ""]).encode()
        body = b"" if request.method == "HEAD" else response.body
        if body and isinstance(fault, Stall):
            self.wfile.write(head + body[: len(body) // 2])
            fault.reached.set()
            fault.released.wait()
            if fault.is_cut:
                return False
            self.wfile.write(body[len(body) // 2 :])
        elif isinstance(fault, Throttle):
            self.wfile.write(head)
            step = max(fault.bytes_per_second // 20, 1)
            for start in range(0, len(body), step):
                time.sleep(step / fault.bytes_per_second)
                self.wfile.write(body[start : start + step])
        else:
            self.wfile.write(head + body)
        return request.headers.get("connection") != "close" and "transfer-encoding" not in request.headers
