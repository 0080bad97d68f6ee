"""Manifest GET with each kind of credential, compared with a registry without authentication."""

import contextlib
import json
import shutil
import statistics
import urllib.request
from pathlib import Path

import credentials
from parts import ROUNDS, wrk
from report import Report
from scale import SCALE
from servers import Roadstead, running
from wire import Connection, Image


def guarded_server(directory: Path, settings: str) -> Roadstead:
    """Returns a registry for a `with` block that responds to `/v2/` with a challenge."""
    server = Roadstead(directory, settings)
    server.ready_path = "/readyz"
    return server


def token(server: Roadstead, authorization: str) -> str:
    url = f"http://127.0.0.1:{server.port}/v2/token?scope=repository:bench/app:pull"
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(urllib.request.Request(url, headers={"Authorization": authorization}), timeout=30) as response:
        return f"Bearer {json.load(response)['token']}"


def robot(server: Roadstead) -> str:
    account = server.json("robot", "create", "bench", "--grant=bench/*:pull")
    return credentials.basic(account["username"], account["secret"])


def manifest_auth(report: Report, folder: Path) -> None:
    """GET of a manifest by tag with access rules, on 16 connections."""
    root = folder / "auth"
    with contextlib.ExitStack() as stack:
        stack.callback(shutil.rmtree, root, ignore_errors=True)
        for name in ("open", "guarded"):
            with running("roadstead", root / name) as server, Connection(server.port) as connection:
                connection.push_image("bench/app", "v1", Image("manifest"))
        guarded = stack.enter_context(guarded_server(root / "guarded", credentials.auth_settings(root, "access")))
        cases = {
            "no authentication": (stack.enter_context(running("roadstead", root / "open")), None),
            "password": (guarded, credentials.BASIC),
            "user token": (guarded, token(guarded, credentials.BASIC)),
            "robot token": (guarded, token(guarded, robot(guarded))),
        }
        rates: dict[str, list[float]] = {name: [] for name in cases}
        for _ in range(max(int(ROUNDS * SCALE), 1)):
            for name, (server, authorization) in cases.items():
                url = f"http://127.0.0.1:{server.port}/v2/bench/app/manifests/v1"
                rates[name].append(wrk(url, seconds=2, authorization=authorization)[0])
    medians = {name: statistics.median(values) for name, values in rates.items()}
    for name, rate in medians.items():
        report.row(f"manifest GET with {name}, requests per second", {"roadstead": rate}, "{:,.0f}")
    baseline = medians.pop("no authentication")
    for name, rate in medians.items():
        report.at_least(f"manifest GET with {name}, relative to no authentication", rate / baseline, 0.8)
