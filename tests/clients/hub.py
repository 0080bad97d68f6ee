"""A simulation of Docker Hub: a registry, a token server and a CDN under their real host names.

Use it only in a network namespace whose hosts file maps HOSTS to loopback.
"""

import json
import re
import ssl
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

import credentials

REGISTRY, AUTH, CDN = HOSTS = ("registry-1.docker.io", "auth.docker.io", "production.cloudflare.docker.com")
REPOSITORY = "library/app"
SERVICE = "registry.docker.io"


class Hub(ThreadingHTTPServer):
    """Serves one layout as library/app, in which `latest` names the given digest."""

    def __init__(self, layout, latest):
        super().__init__(("127.0.0.1", 443), Handler)
        self.layout, self.latest = layout, latest
        self.is_limited = False
        self.login = None
        # The digests that were downloaded, and the user agents of all requests.
        self.downloads, self.agents = [], set()
        self.certificate, key = layout.folder / "hub.crt", layout.folder / "hub.key"
        command = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=hub -addext basicConstraints=CA:FALSE -addext"
        names = "subjectAltName=" + ",".join(f"DNS:{host}" for host in HOSTS)
        files = ("-keyout", key, "-out", self.certificate)
        subprocess.run([*command.split(), names, *files], check=True, capture_output=True)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.certificate, key)
        self.socket = context.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def stop(self):
        self.shutdown()
        self.server_close()


class Handler(BaseHTTPRequestHandler):
    def respond(self):
        self.server.agents.add(self.headers["User-Agent"].partition("/")[0])
        route = {REGISTRY: self.registry, AUTH: self.token, CDN: self.cdn}[self.headers["Host"]]
        status, headers, body = route(urlsplit(self.path), self.headers["Authorization"])
        self.send_response(status)
        for name, value in {**headers, "Content-Length": len(body)}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)

    do_GET = do_HEAD = respond

    def log_message(self, *_):
        pass

    def read(self, digest):
        if self.command == "GET":
            self.server.downloads.append(digest)
        return self.server.layout.path(digest).read_bytes()

    def registry(self, url, authorization):
        if url.path == "/v2/":
            return 401, {"WWW-Authenticate": f'Bearer realm="https://{AUTH}/token",service="{SERVICE}"'}, b""
        name, kind, reference = re.fullmatch(r"/v2/(.+)/(manifests|blobs)/(.+)", url.path).groups()
        scope = f"repository:{name}:pull"
        # An unknown repository is indistinguishable from a private one.
        if authorization != f"Bearer {scope}" or name != REPOSITORY:
            challenge = f'Bearer realm="https://{AUTH}/token",service="{SERVICE}",scope="{scope}"'
            return 401, {"WWW-Authenticate": challenge}, b""
        if kind == "blobs":
            return 307, {"Location": f"https://{CDN}/{reference}?verify=a%2Bb%3D"}, b""
        if self.server.is_limited:
            return 429, {}, b"rate limit"
        digest = self.server.latest if reference == "latest" else reference
        body = self.read(digest)
        media_type = json.loads(body)["mediaType"]
        status = 200 if media_type in self.headers["Accept"] else 404
        return status, {"Content-Type": media_type, "Docker-Content-Digest": digest}, body

    def token(self, url, authorization):
        query = parse_qs(url.query)
        if authorization not in (None, credentials.BASIC) or query["service"] != [SERVICE]:
            return 401, {}, b""
        self.server.login = authorization
        return 200, {}, json.dumps({"token": query.get("scope", ["login"])[0], "expires_in": 300}).encode()

    def cdn(self, url, authorization):
        if authorization or url.query != "verify=a%2Bb%3D":
            return 400, {}, b""
        return 200, {}, self.read(url.path[1:])
