"""Runs one seed: chooses features, runs random operations and checks the result."""

import random
import shutil
import tempfile
import time
import traceback
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

import conditions
import operations
import restores
import writes
from failure import Failure, require
from operations import CONTENT, FINAL_CHECKS, INVARIANTS, OPERATIONS, SKIPPED
from world import World

HISTORY_SHOWN = 40
# The share of steps that are plain client operations.
CONTENT_SHARE = 0.5
# The share of the seeds with all features that start at the previous release's feature level.
UPGRADE_SHARE = 0.25


@dataclass
class Result:
    seed: int
    features: list
    seconds: float
    counts: Counter
    # Empty if the seed passed.
    failure: str


def all_features():
    operations.load()
    return sorted({it.feature for it in OPERATIONS} - {CONTENT})


def restrict(names):
    """Disables all operations but these and those of clients, and returns the features of these."""
    features = all_features()
    chosen = [it for it in OPERATIONS if it.run.__name__ in names and it.feature in features]
    unknown = set(names) - {it.run.__name__ for it in chosen}
    require(not unknown, f"no feature has the operation {', '.join(sorted(unknown))}")
    for other in OPERATIONS:
        if other not in chosen and other.feature != CONTENT:
            other.weight = 0
    return sorted({it.feature for it in chosen})


def choose_features(rng, wanted):
    """A few features with uneven weights, so that each seed concentrates on one combination."""
    chosen = set(rng.sample(all_features(), rng.randint(2, 5)))
    # These interact with all others.
    chosen |= {name for name in ("replication", "policies", "trash") if rng.random() < 0.4}
    weights = {name: rng.choice([1, 1, 3]) for name in sorted(wanted or chosen)}
    # Among so many features, the level would rarely be raised, and the newer ones would never run.
    if list(weights) == all_features():
        if rng.random() < UPGRADE_SHARE:
            weights["upgrade"] = sum(weights.values()) // 2
        else:
            del weights["upgrade"]
    return weights


def step(world, rng, number):
    while True:
        features = world.features
        is_content = number <= 3 or rng.random() < CONTENT_SHARE
        feature = CONTENT if is_content else rng.choices(list(features), list(features.values()))[0]
        choices = [it for it in OPERATIONS if it.feature == feature]
        (chosen,) = rng.choices(choices, [it.weight for it in choices])
        world.log(f"step {number}: {chosen.run.__name__}")
        mark = len(world.history)
        if chosen.run(world, rng) != SKIPPED:
            world.counts[chosen.run.__name__] += 1
            return
        if len(world.history) == mark:
            world.history.pop()


def play(world, seed, steps):
    world.start()
    for number in range(1, steps + 1):
        # A generator for each step, so that a difference in timing does not change all later choices.
        rng = random.Random(f"{seed}/{number}")
        step(world, rng, number)
        for check in INVARIANTS:
            check(world)
        if rng.random() < 0.2:
            world.settle()
    world.log("final check")
    for site in world.sites:
        image = world.ledger.images.image(random.Random(f"{seed}/{site.name}"))
        require(writes.push(world, site, "final/app", image, "latest"), f"{site.name} accepts no push")
    for registry in world.registries.values():
        world.distrust(registry)
    world.settle()
    for site in world.sites:
        restores.verify(world, site)
    for check in FINAL_CHECKS:
        check(world, random.Random(f"{seed}/final"))
    for site in world.sites:
        conditions.require_cleared(world, site)


def run(binary, seed, steps, features=()):
    rng, began = random.Random(seed), time.monotonic()
    directory = Path(tempfile.mkdtemp(prefix=f"roadstead-soak-{seed}-"))
    world = World(binary, directory, rng, choose_features(rng, features))
    failure = ""
    try:
        play(world, seed, steps)
    except Failure as error:
        failure = str(error)
    except Exception:
        failure = f"error in the test\n{traceback.format_exc()}"
    finally:
        world.close()
    if failure:
        rules = [
            f"{it.name} ({it.source} to {it.target}, {it.direction}, delete: {it.deletes})" for it in world.ledger.flows
        ]
        (directory / "history.log").write_text("\n".join(world.history) + "\n")
        lines = [
            *world.history[-HISTORY_SHOWN:],
            f"rules: {', '.join(rules) or 'none'}",
            f"logs and full history: {directory}",
        ]
        failure += "".join(f"\n    {line}" for line in lines)
    else:
        shutil.rmtree(directory)
    return Result(seed, list(world.features), time.monotonic() - began, world.counts, failure)
