"""The operations that a seed chooses from. Every module in this directory is loaded.

To add one, write a function:

    @operation("collection", weight=2)
    def collect(world, rng):
        site = rng.choice(world.sites)
        world.settle()                  # if the operation needs an exact ledger
        site.admin("gc", "run")
        world.ledger.removed(...)       # only what the documentation permits
        world.distrust(site)            # the next check reads all blobs again

It takes its choices from `rng`, leaves every registry running, and returns SKIPPED if it does not
apply. Each seed enables a subset of the features, so a new feature needs only a new name.
"""

import importlib
import pkgutil
from collections.abc import Callable
from dataclasses import dataclass

SKIPPED = "skipped"
# The feature that every seed has. Its operations also run during faults.
CONTENT = "content"


@dataclass
class Operation:
    feature: str
    weight: float
    run: Callable


OPERATIONS = []
INVARIANTS = []
FINAL_CHECKS = []
CARRIERS = []


def operation(feature, weight=1):
    def register(function):
        OPERATIONS.append(Operation(feature, weight, function))
        return function

    return register


def invariant(function):
    """Registers a function of the world that runs after every step and during faults."""
    INVARIANTS.append(function)
    return function


def final_check(function):
    """Registers a function of the world and a generator that runs once, after all other checks."""
    FINAL_CHECKS.append(function)
    return function


def carrier(function):
    """Registers a function that tells the ledger what a restore has carried forward.

    It takes the world, the restored site, and the book that the restore has replaced.
    """
    CARRIERS.append(function)
    return function


def traffic(world, rng, count=2):
    """Runs some client operations, as a fault does while it lasts."""
    choices = [it for it in OPERATIONS if it.feature == CONTENT]
    for chosen in rng.choices(choices, [it.weight for it in choices], k=count):
        chosen.run(world, rng)
    for check in INVARIANTS:
        check(world)


def load():
    for module in pkgutil.iter_modules(__path__):
        importlib.import_module(f"{__name__}.{module.name}")
