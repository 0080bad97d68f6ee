#!/usr/bin/env python3
"""Runs the black-box tests of a release against $ROADSTEAD: previous_tests.py COMMIT [FILTER...]

A failed test is a break of compatibility, unless expected-failures.txt has a reason for it.
"""

import os
import re
import subprocess
import sys
from pathlib import Path

DIRECTORY = Path(__file__).resolve().parent
LIST = "expected-failures.txt"
KINDS = "corrected|wording|version|removed"
# The exit status of Rust's test harness after a failed test.
FAILED = 101


class Error(Exception):
    """Prevents a verdict."""


def expected_failures(text: str, tests: set[str]) -> set[str]:
    """Returns the tests that the list names, which must all be among `tests`."""
    names: set[str] = set()
    for number, line in enumerate(text.splitlines(), 1):
        if not line.strip() or line.startswith("#"):
            continue
        entry = re.fullmatch(rf"(\S+) +(?:{KINDS}): +\S.*", line)
        if not entry:
            raise Error(f"{LIST}:{number}: malformed entry; write `TEST {KINDS}: REASON`")
        name = entry[1]
        if name not in tests:
            raise Error(f"{LIST}:{number}: the release runs no test {name}")
        if name in names:
            raise Error(f"{LIST}:{number}: {name} is listed twice")
        names.add(name)
    return names


def select(tests: set[str], filters: list[str]) -> set[str]:
    """Returns the tests whose names contain one of the filters, or all if there is no filter."""
    selected: set[str] = set()
    for text in filters or [""]:
        matches = {name for name in tests if text in name}
        if not matches:
            raise Error(f"no test matches {text!r}")
        selected |= matches
    return selected


def verdict(selected: set[str], expected: set[str], output: str, status: int) -> list[str]:
    """Returns the problems of a run, given the output and the exit status of the harness."""
    # Only the summary is reliable: child processes can write into the lines before it.
    summaries = re.findall(r"^(?:failures:\n((?: {4}\S+\n)+)\n)?test result: \w+\. (\d+) passed;", output, re.M)
    if not summaries:
        return [f"the harness exited with status {status} before its summary"]
    names, passed = summaries[-1]
    failed = set(names.split())
    finished = int(passed) + len(failed)
    if finished != len(selected) or status != (FAILED if failed else 0):
        return [f"the harness exited with status {status} after {finished} of {len(selected)} tests"]
    breaks = [f"break: {name}" for name in sorted(failed - expected)]
    stale = [f"{name} passes; remove it from {LIST}" for name in sorted((expected & selected) - failed)]
    return breaks + stale


def list_tests(harness: Path, *options: str) -> set[str]:
    """Omits `tidy`, which checks the release's source instead of a binary."""
    output = subprocess.check_output([str(harness), "--list", *options], text=True)
    return set(re.findall(r"^(?!tidy::)(\S+): test$", output, re.M))


def run(harness: Path, binary: Path, tests: set[str]) -> tuple[str, int]:
    """Prints the output of the tests while they run, and returns it with the exit status."""
    package = harness.parent / "source/tests"
    environment = {**os.environ, "ROADSTEAD": str(binary), "CARGO_MANIFEST_DIR": str(package)}
    # It would make snapshot tests accept any result.
    environment.pop("UPDATE_EXPECT", None)
    command = [str(harness), "--exact", *sorted(tests)]
    lines = []
    with subprocess.Popen(command, cwd=package, env=environment, stdout=subprocess.PIPE, errors="replace") as process:
        assert process.stdout
        for line in process.stdout:
            print(line, end="", flush=True)
            lines.append(line)
    return "".join(lines), process.returncode


def main(commit: str, filters: list[str]) -> int:
    binary = Path(os.environ.get("ROADSTEAD", "")).resolve()
    if not binary.is_file():
        raise Error("ROADSTEAD names no file; set it to the test binary")
    built = subprocess.check_output([str(DIRECTORY / "build-release"), commit, "node_suites"], text=True)
    harness = Path(built.strip())
    tests = list_tests(harness) - list_tests(harness, "--ignored")
    expected = expected_failures((DIRECTORY / LIST).read_text(encoding="utf-8"), tests)
    selected = select(tests, filters)
    output, status = run(harness, binary, selected)
    problems = verdict(selected, expected, output, status)
    for problem in problems:
        print(f"previous-tests: {problem}", file=sys.stderr)
    if problems:
        return 1
    print(f"previous-tests: no break in {len(selected)} tests of {commit}; {len(expected & selected)} failed as listed")
    return 0


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    try:
        sys.exit(main(sys.argv[1], sys.argv[2:]))
    except (Error, subprocess.CalledProcessError) as error:
        sys.exit(f"previous-tests: {error}")
