"""`accounts export` and `apply`, `replication run --check` and `repository copy`."""

import json

import restores
import verdicts
import writes
from failure import require
from images import signed_by
from operations import SKIPPED, operation
from operations.access import REPOSITORY, REVOKED_TRIED, issued, sign_in, valid
from operations.content import new_version
from operations.projects import BASIC, MEMBER, member, roles
from operations.replication import active, remote
from servers import PROBLEMS_FOUND, REFUSED, Site
from world import DEVELOPER

FAILED, INVALID = 1, 3
# Each copy becomes a repository to which clients write, and many would thin out the other operations.
MAX_COPIES = 3


def events(result):
    return [json.loads(line) for line in result.stdout.splitlines()]


def standby(world):
    """A third site, because an export would replace the accounts that other operations keep at A and B."""
    if "standby" not in world.notes:
        world.notes["standby"] = Site(world, "standby", 1)
        world.notes["standby"].start()
    return world.notes["standby"]


def export(world, site, name):
    file = world.directory / f"{name}-accounts.json"
    file.write_text(site.admin("accounts", "export").stdout)
    return file


def admits(site, header, repository=REPOSITORY):
    response = site.client.request("GET", f"/v2/{repository}/tags/list", headers={"Authorization": header})
    require(response.status in (200, 401, 403, 404, 429), f"{site.name} answers a login with {response}")
    return response.status in (200, 404)


def require_accounts(world, source, target):
    """The target has the secrets and roles that the ledger gives the source, and no others."""
    for site in world.sites:
        refused = []
        for name, header in issued(world, site):
            travels = site is source and name != DEVELOPER and header.startswith("Basic")
            # After a restore, the ledger permits several secrets, of which the source has one.
            if travels and header in valid(world, site).get(name, []) and admits(source, header):
                require(admits(target, header), f"{target.name} refuses the secret of {name} from {source.name}")
            else:
                refused.append((name, header))
        for name, header in refused[-REVOKED_TRIED:]:
            require(not admits(target, header), f"{target.name} admits {name} of {site.name} after an export of {source.name}")
    for project, role in roles(world, source).items():
        may_pull = bool(role) and not member(world, source).get("is_disabled")
        require(admits(target, BASIC, f"{project}/none") == may_pull, f"{target.name}: {MEMBER} must be {role} in {project}")
    # The first line has the site's own revision.
    policies = [site.admin("policy", "show").stdout.partition("\n")[2] for site in (source, target)]
    require(policies[0] == policies[1], f"{source.name} and {target.name} have different policies: {policies}")


def require_refused(site, file, code):
    result = site.admin("accounts", "apply", file, allow=(code,))
    require(result.returncode == code, f"{site.name} applied {file.name}: {result.output}")


@operation("access", weight=2)
def transfer_accounts(world, rng):
    """An export replaces the accounts of any earlier one, and the next carries a rotation or a revocation."""
    source = rng.choice(world.sites)
    target, name = standby(world), f"ci{len(world.history)}"
    world.log(f"  {source.name} robot create {name}, and accounts export")
    sign_in(world, source, name, source.json("robot", "create", name, "--grant", "local/**:pull,push"))
    older = export(world, source, "older")
    target.admin("accounts", "apply", older, "--new-origin")
    require_accounts(world, source, target)

    previous, _ = valid(world, source).pop(name)
    if rng.random() < 0.5:
        sign_in(world, source, name, source.json("robot", "rotate", name))
    else:
        source.admin("robot", "delete", name)
    newer = export(world, source, "newer")
    option = rng.choice(["--dry-run", f"--keep=robot+{name}"])
    target.admin("accounts", "apply", newer, option)
    require(admits(target, previous), f"`accounts apply {option}` ended the secret of {name}")
    target.admin("accounts", "apply", export(world, source, "newest"))

    require_refused(target, older, REFUSED)
    require_refused(source, older, REFUSED)
    newer.write_text(newer.read_text()[: rng.randrange(newer.stat().st_size // 2)])
    require_refused(target, newer, INVALID)
    require_accounts(world, source, target)


def compare(world, flow):
    """Returns, by the ledger, the tags that the target of a rule lacks, and those that it has whole."""
    ledger, repository = world.ledger, f"{flow.prefix}/app"
    ledger.changed.add(repository)
    world.settle()
    source, target = ledger.state(flow.source, repository), ledger.state(flow.target, repository)
    missing, whole = set(), set()
    for tag in source.named():
        digests = source.digests(tag)
        if None in digests:
            continue
        if target.digests(tag) == {None}:
            missing.add(f"{repository}:{tag}")
        elif target.digests(tag) == digests and ledger.images.units(digests) <= source.kept & target.kept:
            whole.add(f"{repository}:{tag}")
    return missing, whole


def check(world, flow):
    owner = world.registries[flow.owner]
    result = owner.admin("replication", "run", flow.name, "--check", "--output=json", allow=(FAILED, PROBLEMS_FOUND))
    world.log(f"  {owner.name} replication run {flow.name} --check: exit {result.returncode}")
    return result


@operation("replication", weight=2)
def check_replication(world, rng):
    """A check names every tag that the target lacks, and none that it has. It fails if the link is down."""
    if not active(world):
        return SKIPPED
    flow = rng.choice(active(world))
    source, target = world.registries[flow.source], world.registries[flow.target]
    repository, tag = f"{flow.prefix}/app", new_version(world)
    if not writes.push(world, source, repository, world.ledger.images.image(rng), tag):
        return None
    world.settle()
    if target in world.sites and not world.ledger.flows_from(target.name, repository) and rng.random() < 0.5:
        writes.delete(world, target, repository, tag)

    # The rule keeps running, so only what holds both before and after the check counts.
    before = compare(world, flow)
    result = check(world, flow)
    missing, whole = (first & second for first, second in zip(before, compare(world, flow), strict=True))
    named = {event["target"] for event in events(result) if event["action"] == "differs"}
    require(missing <= named, f"the check of {flow.name} does not name {missing - named}: {result.output}")
    require(not whole & named, f"the check of {flow.name} names {whole & named}, which {target.name} has: {result.output}")
    if not any(restores.is_damaged(world, site) for site in world.sites):
        require(result.returncode == (PROBLEMS_FOUND if named else 0), f"the check of {flow.name} is inconsistent: {result}")
    world.counts["tags found missing"] += len(missing)
    if rng.random() < 0.3:
        with remote(world, flow).front.down():
            result = check(world, flow)
        require(result.returncode == FAILED, f"the check of {flow.name} must fail without its remote: {result}")
    return None


def push_times(site, repository):
    items = verdicts.read(site, "tags", repository=repository)["items"]
    return {item["tag"]: item.get("pushed_at_unix_ms") for item in items if not signed_by(item["tag"])}


def copy(site, origin, repository, *options):
    """Returns the action for each target."""
    *images, last = events(site.admin("repository", "copy", origin, repository, "--output=json", *options))
    require(last["is_finished"], f"{site.name} did not finish the copy of {origin}: {last}")
    return {event["target"]: event["action"] for event in images if event.get("action")}


def record_copy(world, site, origin, repository, own_tag):
    """The target gets the source's own pushes, so later retention runs must see their original order."""
    ledger = world.ledger
    ledger.spread()
    source, target = ledger.state(site.name, origin), ledger.state(site.name, repository)
    for tag in source.tags.keys() - {own_tag}:
        target.tags[tag] = source.permitted(tag)
    # The image of a tag that stays behind need not arrive.
    left = ledger.images.units(source.digests(own_tag) - {None}) if own_tag else set()
    images = {image.digest for image in ledger.stable(site.name, origin)} - left
    target.kept |= ledger.images.units(images) & (source.kept - source.released)
    signed = world.notes.setdefault("signed", set())
    signed.update([(repository, digest) for name, digest in signed if name == origin])
    ledger.changed.add(repository)


@operation("promotion")
def copy_repository(world, rng):
    """The copy has every image of the ledger with its attachments and push time, and spares a client's tag."""
    site, number = rng.choice(world.sites), world.counts["copy_repository"]
    repository, book = f"local/app-copy{number}", world.ledger.books[site.name]
    if number >= MAX_COPIES:
        return SKIPPED
    world.settle()
    origins = [name for name in world.repositories(site) if book.repositories[name].named()]
    if not origins or book.has_quota(repository) or restores.is_damaged(world, site):
        return SKIPPED
    origin = rng.choice(origins)
    world.log(f"  {site.name} repository copy {origin} {repository}")
    require("copy" in copy(site, origin, repository, "--dry-run").values(), f"a dry run finds nothing in {origin}")
    require(not site.client.tags(repository), f"a dry run wrote to {repository} at {site.name}")

    world.targets.append((site, repository))
    own_tag = rng.choice(book.repositories[origin].named()) if rng.random() < 0.5 else None
    if own_tag:
        writes.push(world, site, repository, world.ledger.images.image(rng), own_tag)
    times = push_times(site, origin)
    copy(site, origin, repository)
    repeated = copy(site, origin, repository)
    record_copy(world, site, origin, repository, own_tag)
    world.settle()
    # A rule may have changed the source meanwhile.
    if times == push_times(site, origin):
        copied = push_times(site, repository)
        changed = {tag for tag in times if tag != own_tag and copied.get(tag) != times[tag]}
        require(not changed, f"{site.name}: the copy changed the push times of {changed}: {times}, {copied}")
        require("copy" not in repeated.values(), f"a repeated copy changed {repository}: {repeated}")
    return None
