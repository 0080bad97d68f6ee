"""The cost of authorization with many projects."""

import contextlib
import json
import statistics
import time

import credentials
from authenticated import guarded_server, token
from features.policies import REPOSITORY, ROUNDS
from parts import wrk
from scale import scaled
from servers import running
from wire import Connection, Image


def project(name):
    members = [{"user": f"oidc:{name}-{number}", "role": "developer"} for number in range(4)]
    members += [{"group": f"oidc:{name}", "role": "guest"}, {"user": credentials.USER, "role": "guest"}]
    return {"kind": "Project", "name": name, "quota": "10GiB", "members": members}


def start(stack, directory, count):
    """Returns a registry with one image and `count` projects, and the seconds that applying them took."""
    with running("roadstead", directory) as server, Connection(server.port) as connection:
        connection.push_image(REPOSITORY, "v1", Image("manifest"))
    access = credentials.auth_settings(directory, "htpasswd") + "access:\n  rules: []\n"
    server = stack.enter_context(guarded_server(directory, access))
    documents = directory / "projects"
    documents.mkdir()
    names = ["bench", *(f"team-{number}" for number in range(1, count))]
    for first in range(0, count, 1000):
        (documents / f"{first}.json").write_text(json.dumps([project(it) for it in names[first : first + 1000]]))
    started = time.monotonic()
    for file in sorted(documents.iterdir()):
        server.run("apply", "-f", file)
    return server, time.monotonic() - started


def projects(report, directory):
    """GET of a manifest by tag with a registry token, on 16 connections, with one project and with 10,000. Each
    project has six members, and only its membership gives the user access. The two registries take turns.
    """
    count = scaled(10_000)
    with contextlib.ExitStack() as stack:
        one, _ = start(stack, directory / "one-project", 1)
        many, seconds = start(stack, directory / "many-projects", count)
        rates = {one: [], many: []}
        for _ in range(ROUNDS):
            for server, values in rates.items():
                url = f"http://127.0.0.1:{server.port}/v2/{REPOSITORY}/manifests/v1"
                values.append(wrk(url, seconds=2, authorization=token(server, credentials.BASIC))[0])
        report.row(f"resident MB with {count:,} projects", {"roadstead": many.memory("VmRSS")}, "{:.0f}")
    baseline, rate = (statistics.median(values) for values in rates.values())
    report.row(f"seconds to apply {count:,} projects, 1,000 at a time", {"roadstead": seconds}, "{:.1f}")
    report.row("manifest GET with one project, requests per second", {"roadstead": baseline}, "{:,.0f}")
    report.row(f"manifest GET with {count:,} projects, requests per second", {"roadstead": rate}, "{:,.0f}")
    report.at_least(f"manifest GET with {count:,} projects, relative to one", rate / baseline, 0.9)


PARTS = {"projects": projects}
