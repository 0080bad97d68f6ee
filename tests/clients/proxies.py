"""A reverse proxy on loopback that can add a path prefix or credentials, and act as a token server."""

import contextlib
import http.client
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import credentials


class PrefixProxy:
    def __init__(
        self, target: int, prefix: str = "", is_signed_in: bool = False, token: str = "", port: int = 0
    ) -> None:
        class Handler(BaseHTTPRequestHandler):
            def forward(self) -> None:
                if self.path.startswith("/token"):
                    return self.respond(200, [], json.dumps({"token": token}).encode())
                headers = {**self.headers, **({"Authorization": credentials.BASIC} if is_signed_in else {})}
                body = self.rfile.read(int(self.headers["Content-Length"] or 0))
                with contextlib.closing(http.client.HTTPConnection("127.0.0.1", target)) as connection:
                    connection.request(self.command, prefix + self.path, body, headers)
                    response = connection.getresponse()
                    return self.respond(response.status, response.getheaders(), response.read())

            def respond(self, status: int, headers: list[tuple[str, str]], body: bytes) -> None:
                self.send_response_only(status)
                for name, value in headers:
                    self.send_header(name, value)
                self.end_headers()
                # A client may close the connection once it has the headers.
                with contextlib.suppress(ConnectionError):
                    self.wfile.write(body)

            do_GET = do_HEAD = do_POST = do_PATCH = do_PUT = forward

        self._server = ThreadingHTTPServer(("127.0.0.1", port), Handler)
        self.address = f"127.0.0.1:{self._server.server_port}"
        threading.Thread(target=self._server.serve_forever, daemon=True).start()

    def close(self) -> None:
        self._server.shutdown()
        self._server.server_close()
