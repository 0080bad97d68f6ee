"""Import from Distribution on the same store, and export to it or to a directory."""

import shutil

from checks import pull_tags
from failure import require
from images import is_fallback, short
from operations import SKIPPED, operation
from servers import PROBLEMS_FOUND, REFUSED, Distribution

IMPORTED = "legacy/app"


def agreed(world):
    """The digests of each (repository, tag) in Distribution at the last import or export."""
    return world.ledger.books[world.successor.name].notes["migration"]


def contested(world):
    """The tags whose next change in Distribution may count as a conflict, such as those that an export wrote."""
    return world.notes.setdefault("contested", set())


def pairs(world):
    """Each tag, with its state in Roadstead and in Distribution."""
    for repository in world.repositories(world.successor):
        ours, theirs = (world.ledger.state(it.name, repository) for it in (world.successor, world.legacy))
        world.ledger.changed.add(repository)
        for tag in sorted({*ours.tags, *theirs.tags}):
            yield repository, tag, ours, theirs


def record_import(world):
    """Applies the table in docs/guides/import.md: what changed only in Distribution is applied."""
    book = world.ledger.books[world.successor.name]
    for repository, tag, ours, theirs in pairs(world):
        before = agreed(world).get((repository, tag), {None})
        if theirs.tags[tag] != before and not book.is_frozen(repository, tag):
            if ours.permitted(tag) == before and (repository, tag) not in contested(world):
                ours.tags[tag] = set(theirs.tags[tag])
            elif ours.permitted(tag) & (before | {None}) or ours.digests(tag) & {it and it.digest for it in before}:
                ours.tags[tag] |= theirs.tags[tag]
        agreed(world)[repository, tag] = set(theirs.tags[tag])


@operation("migration", weight=3)
def import_tree(world, rng):
    site = world.successor
    if not world.legacy.running() or not world.ledger.state("legacy", IMPORTED).tags:
        return SKIPPED
    world.settle()
    if rng.random() < 0.2:
        site.admin("import", "--dry-run", allow=(PROBLEMS_FOUND,))
    world.log(f"  {site.name} import: exit {site.admin('import', allow=(PROBLEMS_FOUND,)).returncode}")
    record_import(world)
    world.settle()


@operation("migration", weight=1.5)
def export_back(world, rng):
    """Exports to the original store. A tag that Distribution has taken since must not be rewound."""
    site = world.successor
    if not world.legacy.running():
        return SKIPPED
    world.settle()
    result = site.admin("export", "--to", world.legacy.nodes[0].config, allow=(PROBLEMS_FOUND,))
    world.log(f"  {site.name} export to the store of legacy: exit {result.returncode}")
    world.ledger.spread()
    for repository, tag, ours, theirs in pairs(world):
        values = ours.permitted(tag)
        if values - {None} - theirs.tags[tag]:
            contested(world).add((repository, tag))
        if None not in values and theirs.tags[tag] == {None} == agreed(world).get((repository, tag), {None}):
            theirs.tags[tag] = set(values)
        elif theirs.tags[tag] == agreed(world).get((repository, tag)):
            theirs.tags[tag] |= values - {None}
        else:
            theirs.tags[tag] |= {it for it in values if it and any(map(it.may_follow, theirs.tags[tag]))}
    world.settle()
    for repository, tag, ours, theirs in pairs(world):
        if theirs.digests(tag) <= ours.digests(tag) - {None}:
            agreed(world)[repository, tag] = set(theirs.tags[tag])


@operation("migration", weight=0.5)
def finalize(world, rng):
    site = world.successor
    if not world.legacy.running() or not agreed(world) or import_tree(world, rng):
        return SKIPPED
    world.legacy.stop()
    result = site.admin("import", "finalize", allow=(1, REFUSED, PROBLEMS_FOUND))
    world.log(f"  {site.name} import finalize: exit {result.returncode}")
    world.targets = [target for target in world.targets if target[0] is not world.legacy]
    world.distrust(site)


@operation("migration")
def export_to_directory(world, rng):
    """Distribution serves every tag from an export."""
    site, directory = rng.choice(world.sites), world.directory / "export"
    world.settle()
    world.ledger.spread()
    world.log(f"  {site.name} export to a directory")
    site.admin("export", directory, allow=(PROBLEMS_FOUND,) if "cache" in world.features else ())
    copy = Distribution(world, "export", {"filesystem": {"rootdirectory": str(directory)}})
    copy.start()
    for repository in world.repositories(site):
        state, found = world.ledger.state(site.name, repository), pull_tags(copy, repository)
        for tag in sorted({*state.tags, *found}):
            require(
                is_fallback(tag) or found.get(tag) in state.digests(tag),
                f"the export of {site.name} has {short(found.get(tag))} as {repository}:{tag}",
            )
    copy.stop()
    shutil.rmtree(directory)
