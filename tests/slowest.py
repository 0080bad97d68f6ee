#!/usr/bin/env python3
"""Runs each test in a process of its own, records its CPU time and wall time, and prints the slowest.

Reads the JSON messages of `cargo test --no-run` from standard input. The CPU time includes the nodes and
commands that a test starts. A test that shares a node in `make test` pays for a whole one here.
"""

import argparse
import csv
import json
import os
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

SHOWN = 25


class Test(NamedTuple):
    target: str
    name: str
    executable: str
    package: Path


class Timing(NamedTuple):
    test: str
    cpu_seconds: float
    wall_seconds: float
    passed: bool


def listed(executable: str, *arguments: str) -> set[str]:
    output = subprocess.check_output([executable, "--list", *arguments], text=True)
    return {line.removesuffix(": test") for line in output.splitlines() if line.endswith(": test")}


def find_tests(messages: Iterable[str], filters: list[str]) -> Iterator[Test]:
    for message in map(json.loads, messages):
        if (executable := message.get("executable")) and message["profile"]["test"]:
            for name in sorted(listed(executable, *filters) - listed(executable, "--ignored")):
                yield Test(message["target"]["name"], name, executable, Path(message["manifest_path"]).parent)


def measure(test: Test) -> Timing:
    command = [test.executable, "--exact", test.name]
    environment = {**os.environ, "CARGO_MANIFEST_DIR": str(test.package)}
    with tempfile.TemporaryFile("w+", errors="replace") as output:
        began = time.monotonic()
        process = subprocess.Popen(command, cwd=test.package, env=environment, stdout=output, stderr=output)
        _, status, usage = os.wait4(process.pid, 0)
        wall = time.monotonic() - began
        process.returncode = os.waitstatus_to_exitcode(status)
        if process.returncode:
            output.seek(0)
            print(output.read(), file=sys.stderr)
    cpu = usage.ru_utime + usage.ru_stime
    return Timing(f"{test.target}::{test.name}", round(cpu, 3), round(wall, 3), process.returncode == 0)


def report(timings: list[Timing]) -> None:
    suites: Counter[str] = Counter()
    for timing in timings:
        suites["::".join(timing.test.split("::")[:-1][:3])] += round(timing.cpu_seconds * 1000)
    print("Suites by CPU seconds")
    for suite, milliseconds in suites.most_common(SHOWN):
        print(f"{milliseconds / 1000:8.1f}  {suite}")
    for title, field in (("CPU", "cpu_seconds"), ("wall", "wall_seconds")):
        print(f"\nTests by {title} time: CPU seconds, wall seconds")
        for timing in sorted(timings, key=lambda timing: getattr(timing, field), reverse=True)[:SHOWN]:
            print(f"{timing.cpu_seconds:8.1f} {timing.wall_seconds:8.1f}  {timing.test}")
    print(f"\n{len(timings)} tests took {suites.total() / 1000:.0f} CPU seconds.")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--threads", type=int, required=True, help="number of tests that run concurrently")
    parser.add_argument("--record", type=Path, required=True, help="CSV file for the times of all tests")
    parser.add_argument("filters", nargs="*", help="parts of test names")
    arguments = parser.parse_args()
    tests = list(find_tests(sys.stdin, arguments.filters))
    if not tests:
        sys.exit("no test is selected")
    timings = []
    with ThreadPoolExecutor(arguments.threads) as pool, arguments.record.open("w", buffering=1) as record:
        writer = csv.writer(record, lineterminator="\n")
        writer.writerow(Timing._fields)
        for timing in pool.map(measure, tests):
            writer.writerow(timing)
            timings.append(timing)
    report(timings)
    print(f"All times are in {arguments.record}.")
    failed = [timing.test for timing in timings if not timing.passed]
    for name in failed:
        print(f"FAILED: {name}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
