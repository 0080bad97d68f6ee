"""Raising the feature level. Seeds with this feature start at level 7."""

from operations import SKIPPED, operation


@operation("upgrade", weight=2)
def raise_feature_level(world, rng):
    site = rng.choice(world.sites)
    if world.counts["acknowledged"] < 12:
        return SKIPPED
    if site.environment.pop("ROADSTEAD_FEATURE_LEVEL", None):
        site.restart()
    # A restore returns to the level of its backup, so this can happen more than once.
    status = site.status()
    if status["feature_level"] == status["feature_level_max"]:
        return SKIPPED
    world.settle()
    level = status["feature_level_max"]
    world.log(f"  {site.name} cluster raise-feature-level {level}")
    site.admin("cluster", "raise-feature-level", level)
    world.ledger.changed.update(world.repositories(site))
