"""Pushes with `zb`, the benchmark tool of zot. It drops the query of an upload's URL, so Distribution refuses it."""

import dataclasses
import re
import statistics
import subprocess
from pathlib import Path

import gotools
from parts import MIB, renew_memory
from report import Report
from servers import ZOT, Measured, all_running, say

ZB = dataclasses.replace(ZOT, package="cmd/zb")
CLIENTS, PUSHES = 2, 20
# A round takes less than a second, and its rate varies by a fifth.
ROUNDS = 15
TESTS = {"Push Monolith 10MB": "in one request", "Push Chunk Streamed 10MB": "streamed"}


def pushes_per_second(server: Measured, test: str, directory: Path) -> float:
    options = [f"--concurrency={CLIENTS}", f"--requests={PUSHES}", f"--test-regex=^{test}$", "--skip-cleanup"]
    command = [gotools.installed(ZB, say), *options, f"--working-dir={directory}", f"http://127.0.0.1:{server.port}"]
    output = subprocess.run(command, capture_output=True, text=True, check=False)
    printed = output.stdout + output.stderr
    rate = re.search(r"Requests per second:\s+([\d.]+)", printed)
    if output.returncode or not rate:
        raise gotools.Problem(f"zb failed on {server.name}: {printed[-500:]}")
    return float(rate[1])


def zb(report: Report, directory: Path) -> None:
    with all_running(("roadstead", "zot"), directory) as servers:
        for test, how in TESTS.items():
            rounds: dict[str, list[float]] = {server.name: [] for server in servers}
            for server in servers * ROUNDS:
                renew_memory(directory, 4 * PUSHES * 10 * MIB)
                rounds[server.name].append(pushes_per_second(server, test, directory))
            rates = {name: statistics.median(values) for name, values in rounds.items()}
            report.row(f"`zb` pushes of 10 MB {how}, per second", rates, "{:.1f}")
            report.at_least(f"zb pushes {how}, relative to zot", rates["roadstead"] / rates["zot"], 1)
