"""The parts of the benchmark of garbage collection: what each measures, and what it must come to."""

import os
import random
import re
import shutil
import statistics
import time

from backlog import on_directory, on_minio
from collecting import collecting, leave_garbage
from gotools import Problem
from load import Load, seed_pulled
from scale import scaled
from servers import program, ran, say

# Dead blobs in a batch, and how many are live around them.
DEAD = 1_000
FEW = scaled(10_000)
MANY = scaled(1_000_000)
ROUNDS = 5
BATCHES = 10
# Batches of each process that only fill the databases' caches, as a registry that runs has done.
WARMING = 3
# Processes that do not count: with them the databases merge what a million rows at once have left to merge.
MERGING = 6

DEFAULT_RATE = 500
CYCLES = int(os.environ.get("BENCH_CYCLES", "1"))
# What the collector does in turn: nothing, what it does by itself, and what it does for an operator.
PAUSED, AT_WORK, AWAITED = "paused", "running", "in gc run"
# Seconds: how long there are clients, how long the collector does the same, and what of that is left out,
# since what was begun before is still under way.
LOADED = 60
WINDOW = 4
LEFT_OUT = 0.75
WINDOWS_MIN = 3
# More than is taken away meanwhile, links first and then objects.
BACKLOG = scaled(12_000)


# --- Among live blobs ----------------------------------------------------------------------------


def among(report, folder):
    """1,000 dead blobs among few and among many live ones."""
    if not os.environ.get("AMONG"):
        raise Problem("AMONG does not name the program of tests/bench/among.rs; `make bench-gc` builds it")
    among = program("among", "AMONG")
    folders = {FEW: folder / "few", MANY: folder / "many"}
    took = {live: [] for live in folders}
    # Megabytes: at the end of each process, and at the peak of a pass as a part of those before it.
    resident = {live: [] for live in folders}
    growth = {live: [] for live in folders}
    cold = {live: [] for live in folders}
    try:
        for live, place in folders.items():
            place.mkdir()
            seconds = float(ran([among, "seed", place, str(live)]).split()[1])
            say(f"among: {live:,} live blobs; {live / max(seconds, 0.1):,.0f} a second")
            for _ in range(MERGING):
                ran([among, "collect", place, str(BATCHES), str(DEAD)])
        for _ in range(ROUNDS):
            for live, place in folders.items():
                text = ran([among, "collect", place, str(BATCHES), str(DEAD)])
                found = re.findall(r"milliseconds ([\d.]+) before (\d+) peak (\d+)", text)
                resident[live].append(int(found[-1][2]) * 1024 / 1e6)
                cold[live] += [float(milliseconds) for milliseconds, _, _ in found[:WARMING]]
                for milliseconds, before, peak in found[WARMING:]:
                    took[live].append(float(milliseconds))
                    growth[live].append(int(peak) / int(before))
    finally:
        for place in folders.values():
            shutil.rmtree(place, ignore_errors=True)
    for live in folders:
        name = f"{DEAD:,} dead among {live:,} live blobs"
        report.row(f"{name}, milliseconds", {"roadstead": statistics.median(took[live])}, "{:.1f}")
        spread = {"fastest": min(took[live]), "slowest": max(took[live]), "cold": statistics.median(cold[live])}
        report.row("the same, other batches", spread, "{:.1f}")
        needed = {"roadstead": statistics.median(growth[live])}
        report.row("the same, peak memory of a pass, of that before it", needed, "{:.3f}")
        report.row("the same, memory of the process, MB", {"roadstead": statistics.median(resident[live])}, "{:.1f}")
    ratio = statistics.median(took[MANY]) / statistics.median(took[FEW])
    report.at_most(f"collecting among {MANY:,} live blobs, time of that among {FEW:,}", ratio, 1.2)
    ratio = statistics.median(growth[MANY]) / statistics.median(growth[FEW])
    report.at_most("the same, peak memory of a pass in parts of that before it", ratio, 1.1)
    ratio = statistics.median(resident[MANY]) / statistics.median(resident[FEW])
    report.at_most("the same, memory of the whole process", ratio, 1.1)


# --- Latency -------------------------------------------------------------------------------------


def percentile(samples, part):
    """Milliseconds that this part of the answers took at most."""
    ordered = sorted(seconds for _, seconds in samples)
    if len(ordered) < 2:
        raise Problem("too few answers to speak of percentiles")
    return ordered[min(len(ordered) - 1, int(len(ordered) * part))] * 1e3


class Side:
    """Answers of all windows in which the collector did the same, window by window."""

    def __init__(self):
        self.pushes, self.pulls = [], []
        self.collected = self.seconds = 0


def watched(registry, load, waiting):
    """(What the collector did, from when, until when, what it took away) for each window."""
    does = [(PAUSED, registry.pause), (AT_WORK, registry.resume), (AWAITED, registry.run)]
    while not load.is_over():
        load.check()
        # Else each would always meet what the same other one has left behind.
        random.shuffle(does)
        for state, enter in does:
            enter()
            time.sleep(LEFT_OUT)
            before, began = sum(registry.collected()), time.monotonic()
            time.sleep(WINDOW)
            ended, after = time.monotonic(), sum(registry.collected())
            if after >= 2 * waiting or load.is_over():
                # In a part of this window there was nothing left to collect, or nobody to wait for it.
                return
            yield state, began, ended, after - before


def alternate(folder, asks, sides):
    """Has the collector do one and the other in turn, beside clients that push and pull all the time."""
    _, waiting = leave_garbage(folder, BACKLOG)
    with collecting(folder, DEFAULT_RATE) as registry:
        registry.pause()
        load = Load(registry.port, LOADED, asks)
        found = list(watched(registry, load, waiting))
        pushes, pulls = load.finish(at_once=True)
        registry.pause()
    if len(found) < len(sides) * WINDOWS_MIN:
        raise Problem(f"there were {len(found) // len(sides)} windows of {WINDOW} s, too few to compare")
    for state, began, ended, collected in found:
        if (state == PAUSED) != (collected == 0):
            raise Problem(f"{collected} links and objects were collected while collection was to be {state}")
        side = sides[state]
        side.pushes.append([sample for sample in pushes if began <= sample[0] < ended])
        side.pulls.append([sample for sample in pulls if began <= sample[0] < ended])
        side.collected += collected
        side.seconds += ended - began


def latency(report, folder):
    """How long pushes and pulls take while the collector is paused, works by itself, or for somebody."""
    folder = folder / "latency"
    sides = {PAUSED: Side(), AT_WORK: Side(), AWAITED: Side()}
    try:
        with collecting(folder, DEFAULT_RATE) as registry:
            asks = seed_pulled(registry.port)
        for number in range(CYCLES):
            alternate(folder, asks, sides)
            say(f"latency, round {number + 1} of {CYCLES}")
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    report.columns.update({state: f"Collector {state}" for state in sides})
    for what, of in (("push of a small image", "pushes"), ("pull of a manifest or blob", "pulls")):
        every = {state: getattr(side, of) for state, side in sides.items()}
        counts = {state: sum(map(len, windows)) for state, windows in every.items()}
        report.row(f"{what}, requests", counts, "{:,}")
        for name, part in (("p50", 0.5), ("p99", 0.99)):
            values = {state: percentile(sum(windows, []), part) for state, windows in every.items()}
            report.row(f"{of}, {name} of all requests, milliseconds", values, "{:.2f}")
        slowest = {state: max(percentile(samples, 1) for samples in windows) for state, windows in every.items()}
        report.row(f"{of}, slowest, milliseconds", slowest, "{:.2f}")
    rates = {state: side.collected / side.seconds for state, side in sides.items()}
    report.row("links and objects collected per second", rates, "{:,.0f}")


PARTS = {"directory": on_directory, "minio": on_minio, "among": among, "latency": latency}
