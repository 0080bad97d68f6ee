"""Blob GET over TLS: server CPU per GiB compared with nginx, using the same cipher suite."""

import contextlib
import os
import shutil
import statistics
import time
from pathlib import Path

from gotools import Problem
from report import Report
from scale import SCALE
from servers import Measured, apart, prepared, program, ran, running
from wire import Connection, digest_of

MIB = 1 << 20
BLOB_MIB = 100
GETS = max(int(10 * SCALE), 1)
ROUNDS = 5


def tls_server(name: str, directory: Path) -> Measured:
    """Starts Roadstead or nginx with a self-signed certificate."""
    certificate, key = directory / "tls.crt", directory / "tls.key"
    settings = f"  tls:\n    certificate: {certificate}\n    key: {key}\n"
    # Otherwise curl, which offers both protocols, would never get HTTP/2.
    settings += "  trustedproxies: [127.0.0.1]\n"
    server = prepared(name, directory, settings)
    request = "req -x509 -newkey rsa:2048 -nodes -subj /CN=bench -addext subjectAltName=IP:127.0.0.1"
    ran([program("openssl"), *request.split(), "-keyout", key, "-out", certificate])
    if name == "nginx":
        config = directory / "config"
        tls = f"ssl_protocols TLSv1.3; ssl_certificate {certificate}; ssl_certificate_key {key};"
        config.write_text(config.read_text().replace(f":{server.port};", f":{server.port} ssl http2; {tls}"))
    server.ca = certificate
    return server.start()


def get(server: Measured, path: str, version: str) -> list[str]:
    """Returns the HTTP version and body size of each response."""
    command = [program("curl"), "-fsS", "--noproxy", "*", "--cacert", server.ca, f"--http{version}"]
    command += ["--tls13-ciphers", "TLS_AES_128_GCM_SHA256", "-w", "%{http_version} %{size_download}\n"]
    return ran(command + ["-o", os.devnull, server.url + path] * GETS).splitlines()


def measure(server: Measured, path: str, version: str) -> tuple[float, float]:
    """Returns CPU seconds per GiB and GiB per second."""
    began, before = time.monotonic(), server.cpu()
    responses = get(server, path, version)
    if responses != [f"{version} {BLOB_MIB * MIB}"] * GETS:
        raise Problem(f"unexpected responses from {server.name}: {responses}")
    gib = GETS * BLOB_MIB / 1024
    return (server.cpu() - before) / gib, gib / (time.monotonic() - began)


def blob_get_tls(report: Report, folder: Path) -> None:
    """GET of a cached 100 MiB blob over TLS 1.3."""
    content = os.urandom(MIB) * BLOB_MIB
    digest = digest_of(content)
    paths = {"roadstead": f"/v2/bench/app/blobs/{digest}", "nginx": "/blob"}
    root = folder / "tls"
    with contextlib.ExitStack() as stack:
        stack.callback(shutil.rmtree, root, ignore_errors=True)
        with running("roadstead", root / "roadstead") as plain, Connection(plain.port) as connection:
            connection.push_blob("bench/app", content, digest)
        servers = {}
        for name in paths:
            servers[name] = tls_server(name, root / name)
            stack.callback(servers[name].stop)
        (root / "nginx" / "data" / "blob").write_bytes(content)
        stack.enter_context(apart(*servers.values()))
        for version in ("1.1", "2"):
            rounds = [{name: measure(servers[name], paths[name], version) for name in paths} for _ in range(ROUNDS)]
            cpu = {name: statistics.median(each[name][0] for each in rounds) for name in paths}
            rate = {name: statistics.median(each[name][1] for each in rounds) for name in paths}
            what = f"TLS blob GET, HTTP/{version}"
            report.row(f"{what}, CPU seconds per GiB", cpu, "{:.2f}")
            report.row(f"{what}, GiB per second", rate, "{:.2f}")
            report.at_most(f"{what}, CPU relative to nginx", cpu["roadstead"] / cpu["nginx"], 1.25)
