"""Copying the images of a mock Harbor."""

import contextlib
import json
import os
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import condatools
from gotools import Problem
from scale import scaled
from servers import roadstead

sys.path += [str(Path(__file__).resolve().parents[2] / it) for it in ("harbor", "clients")]
import case
from mock_harbor import Harbor
from seed import seed_many
from state import ADMIN, ADMIN_PASSWORD

PEER_COPIES = 16


def timed(node, harbor, step):
    """Returns the seconds, the peak resident MB of the command, and its report."""
    started = time.monotonic()
    process = node.spawn(*case.import_command(harbor, step, "--output", "json"), stdin=ADMIN_PASSWORD)
    peak, status = 0, Path(f"/proc/{process.pid}/status")
    while True:
        # The peak that `wait4` reports would include this process, from before the `exec`.
        peak = max([peak, *(int(it.split()[1]) for it in status.read_text().splitlines() if it.startswith("VmHWM"))])
        with contextlib.suppress(subprocess.TimeoutExpired):
            output, errors = process.communicate(timeout=0.05)
            break
    if process.returncode:
        raise Problem(f"{step} exited with {process.returncode}: {output[-1000:]}{errors}")
    return time.monotonic() - started, peak / 1024, json.loads(output)


def measure(projects, images):
    case.BINARY = roadstead()
    with contextlib.ExitStack() as stack:
        harbor, node = stack.enter_context(Harbor()), case.Node(stack)
        seed_many(harbor, projects, images)
        node.run(*case.import_command(harbor, "--plan", "plan"), stdin=ADMIN_PASSWORD, status=None)
        node.run("apply", "-f", "plan/access")
        first = timed(node, harbor, "--images")
        harbor.requests.clear()
        second = timed(node, harbor, "--images")
        requests = len(harbor.requests)
        if (first[2]["copied_tags"], second[2]["copied_tags"], second[2]["tags"]) != (images, 0, images):
            raise Problem(f"the copy is wrong: {first[2]}, then {second[2]}")
        return first, second, timed(node, harbor, "--check"), requests


def with_crane(projects, images):
    """Returns the seconds of a first and a second `crane copy --all-tags` of each repository."""
    crane = condatools.installed("crane")
    with contextlib.ExitStack() as stack:
        harbor, node = stack.enter_context(Harbor()), case.Node(stack)
        seed_many(harbor, projects, images)
        accounts = {harbor.address: (ADMIN, ADMIN_PASSWORD), node.address: (case.USER, case.PASSWORD)}
        auths = {host: {"username": user, "password": password} for host, (user, password) in accounts.items()}
        (node.directory / "config.json").write_text(json.dumps({"auths": auths}))
        environment = {**os.environ, "DOCKER_CONFIG": str(node.directory)}

        def copy(repository):
            command = [crane, "copy", "--all-tags", *(f"{host}/{repository.name}" for host in accounts)]
            done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
            if done.returncode:
                raise Problem(f"crane failed: {done.stderr}")

        def run():
            started = time.monotonic()
            with ThreadPoolExecutor(PEER_COPIES) as pool:
                list(pool.map(copy, harbor.repositories()))
            return time.monotonic() - started

        return run(), run()


def copying(report, _directory):
    """Copies 10,000 small images in 1,000 projects from a mock of Harbor to one node that requires a login, and
    repeats the run. The mock is a Python process on the same machine, and hashes no passwords. The baseline is 16
    concurrent `crane copy --all-tags`, which keeps no times. Memory is compared with that for a tenth of the images."""
    projects = scaled(1_000)
    images = 10 * projects
    small = measure(projects, projects)[0]
    first, second, check, requests = measure(projects, images)
    peer = with_crane(projects, images)
    for what, ours, theirs, bound in (("copy", first, peer[0], 300), ("repeat the copy of", second, peer[1], 30)):
        report.row(f"seconds to {what} {images:,} images from Harbor", {"roadstead": ours[0], "crane": theirs}, "{:.1f}")
        report.at_most(f"seconds to {what} {images:,} images from Harbor", ours[0], bound)
    report.row(f"seconds to check {images:,} images against Harbor", {"roadstead": check[0]}, "{:.1f}")
    report.row("requests to Harbor per project in the second run", {"roadstead": requests / projects}, "{:.1f}")
    report.row(f"peak resident MB copying {images:,} images from Harbor", {"roadstead": first[1]}, "{:.0f}")
    report.at_most("peak memory copying ten times the images from Harbor, relative", first[1] / small[1], 1.5)


PARTS = {"harbor": copying}
