"""Scans with new, second, older and failing scanners.

Each operation stops its workers, and leaves Trivy as the only scanner, with the newest database. Enforced rules
cover only repositories outside the ledger.
"""

import contextlib
import json
import random
from collections.abc import Iterator

import doctor
import verdicts
from failure import DEADLINE, require, until
from images import ARCHITECTURES, BASE_LAYERS, Image
from scanners import GRYPE, Database, advisory, base, vulnerability, working
from servers import NOT_FOUND, Site
from team import robot_header
from verdicts import check, coverage, expect_coverage, scan_of, wait_for_queue
from world import World

from operations import operation, traffic
from operations.gate import STATUS_OF_RESULT, expect_pull, maybe_kill, push, set_rules
from operations.policies import preview

REPOSITORY, COPY = "scanned/app", "scanned/copy"
INDEX_TAG = "platforms"
# The rule of `exempt_started_image` names only the first.
SOURCES = LIVE, STAGING = "live", "staging"
# Seconds after which a worker with an older database takes over from a silent one.
TAKEOVER_SECONDS = 120
# The worker blames this error of Trivy on itself, and not on the image.
NO_JAVA_DATABASE = "Unable to initialize the Java DB"


def stored_files(world, site, repositories):
    """The blobs of the reports and SBOMs that a site stores."""
    blobs = set()
    for repository in repositories if "scanning" in world.features else []:
        for digest in world.ledger.images:
            for referrer in verdicts.own_referrers(site, repository, digest):
                manifest = json.loads(site.client.manifest(repository, referrer["digest"]).body)
                blobs |= {it["digest"] for it in (manifest["config"], *manifest["layers"])}
    return blobs


def some_layers(rng: random.Random, share: float = 0.5) -> set[bytes]:
    return {it for it in BASE_LAYERS if rng.random() < share}


def new_image(world: World, rng: random.Random, site: Site, tag: str, layer: bytes) -> Image:
    image = world.ledger.images.image(rng, base=layer)
    push(site, image, tag, REPOSITORY)
    return image


def expect(world: World, site: Site, repository: str = REPOSITORY, **results: str) -> None:
    for tag, result in results.items():
        expect_pull(world, site, tag, result, repository)


def deny(world: World, site: Site, **options: object) -> None:
    set_rules(world, site, vulnerabilities=[{"repositories": ["scanned/**"], "deny": "high", **options}])


@contextlib.contextmanager
def denying(world: World, site: Site, **options: object) -> Iterator[None]:
    """Enforces a rule within the block, and then deletes the images that it covered."""
    former = world.ledger.books[site.name].policy.get("vulnerabilities", [])
    deny(world, site, **options)
    yield
    set_rules(world, site, vulnerabilities=former)
    for repository in (REPOSITORY, COPY):
        site.admin("repository", "delete", repository, "--purge", "--yes", allow=(NOT_FOUND,))


def expect_conditions(site: Site, *expected: str) -> None:
    """Waits until these are the only conditions about scanners."""
    names = {"scanner_missing", "scanner_broken", "scan_database_old"}
    doctor.wait_for(
        site,
        f"{' and '.join(expected) or 'nothing'} about its scanners",
        lambda faults: {it["name"] for it in faults} & names == set(expected),
    )


def wait_for_database(site: Site, database: Database) -> None:
    until(f"{site.name} knows {database}", lambda: verdicts.is_current(site.json("vulnerabilities", "status"), database))


def expect_no_all_clear(site: Site, database: Database) -> None:
    """No scan with the database has finished, so every answer must count every image as in doubt."""
    wait_for_database(site, database)
    for answer in (verdicts.overview(site), verdicts.search(site, vulnerability(BASE_LAYERS[0]))):
        counts = answer["coverage"]
        require(counts["unscanned"] + counts["outdated"] == counts["images"], f"{site.name} is too sure: {counts}")


@operation("scanning", weight=3)
def scan_with_new_database(world: World, rng: random.Random) -> None:
    """Scans while clients write, and possibly kills the worker or the leader."""
    site, victim = rng.choice(world.sites), rng.choice(["", "worker", "leader"])
    database = Database(world, some_layers(rng), unsupported=some_layers(rng, 0.2))
    with contextlib.ExitStack() as stack:
        with database.held():
            worker = stack.enter_context(working(world, site, database))
            expect_no_all_clear(site, database)
        traffic(world, rng, count=4)
        if victim == "worker":
            world.log(f"  kill {worker.name}")
            worker.end()
            worker.serve()
        elif victim == "leader" and site.is_cluster:
            world.log(f"  kill the leader of {site.name}")
            site.leader().end()
            site.start()
        check(world, site, worker)
        expect_conditions(site)


@operation("scanning", weight=1.5)
def add_and_retire_scanner(world: World, rng: random.Random) -> None:
    """Each scanner misses what the other finds. The findings of both count, until Grype is retired."""
    site = rng.choice(world.sites)
    first, second, neither = rng.sample(BASE_LAYERS, 3)
    is_old = rng.random() < 0.5
    database = Database(world, [second], rng.choice([[], [second]]), GRYPE, age_days=20 if is_old else 2)
    with denying(world, site):
        for tag, layer in {"trivy": first, "grype": second, "clean": neither}.items():
            new_image(world, rng, site, tag, layer)
        with working(world, site, Database(world, [first])) as trivy:
            wait_for_queue(site, trivy)
            expect(world, site, trivy="refused", grype="allowed", clean="allowed")
            with working(world, site, database) as grype:
                traffic(world, rng)
                maybe_kill(world, rng, site)
                check(world, site, trivy, grype)
                expect(world, site, trivy="refused", grype="refused", clean="allowed")
                expect_conditions(site, *["scan_database_old"] * is_old)
        with working(world, site, Database(world, [first])) as trivy:
            # Images that arrive now wait for Grype, so the queue may not become idle.
            wait_for_database(site, trivy.database)
            until(
                f"{site.name} has scanned {REPOSITORY} again",
                lambda: verdicts.overview(site, repository=REPOSITORY)["coverage"]["outdated"] == 0,
            )
            expect(world, site, trivy="refused", grype="refused", clean="allowed")
            world.log(f"  {site.name} vulnerabilities retire {GRYPE}")
            site.admin("vulnerabilities", "retire", GRYPE)
            expect(world, site, trivy="refused", grype="allowed", clean="allowed")
            check(world, site, trivy)
            expect_conditions(site)


@operation("scanning")
def scan_with_older_database(world: World, rng: random.Random) -> None:
    """A worker whose database lacks a finding erases nothing, even after it has taken over."""
    site = rng.choice(world.sites)
    layer = rng.choice(BASE_LAYERS)
    older, newer = Database(world, []), Database(world, [layer])
    with denying(world, site):
        image = new_image(world, rng, site, "affected", layer)
        with contextlib.ExitStack() as stack:
            with working(world, site, newer) as current:
                wait_for_queue(site, current)
                late = stack.enter_context(working(world, site, older))
                until(f"{late.name} waits for an update", lambda: late.has_logged("has a newer database"))
                site.admin("vulnerabilities", "scan", "--all")
                traffic(world, rng)
                check(world, site, current)
                expect(world, site, affected="refused")
                expect_conditions(site)
            # The wait is long, so a seed has at most one takeover.
            if rng.random() < 0.5 and not world.counts["takeover by an older database"]:
                world.counts["takeover by an older database"] += 1
                take_over(world, rng, site, image, older)
        with working(world, site, Database(world, [layer])) as worker:
            check(world, site, worker)
            expect_conditions(site)


def take_over(world: World, rng: random.Random, site: Site, image: Image, older: Database) -> None:
    world.log(f"  only {older} is left")
    new = new_image(world, rng, site, "new", base(image))
    until(
        f"{site.name} scans with {older}",
        lambda: scan_of(site, REPOSITORY, new)["status"] == "scanned",
        TAKEOVER_SECONDS + DEADLINE,
    )
    site.admin("vulnerabilities", "scan", f"{REPOSITORY}@{image.digest}", "--wait")
    expect(world, site, affected="refused", new="allowed")
    expect_coverage(site, REPOSITORY, coverage(2, outdated=1))
    expect_conditions(site, "scan_database_old")


@operation("scanning", weight=1.5)
def copy_and_restore_denied_image(world: World, rng: random.Random) -> None:
    """No worker runs, and the rule serves unscanned images, so only the digest's verdict can refuse it."""
    site = rng.choice(world.sites)
    images = world.ledger.images
    image = images.index(rng) if rng.random() < 0.4 else images.image(rng)
    layer = base((image.children or [image])[0])
    with denying(world, site, unscanned="allow"):
        push(site, image, "affected", REPOSITORY)
        with working(world, site, Database(world, [layer])) as worker:
            wait_for_queue(site, worker)
        new_image(world, rng, site, "unscanned", layer)
        expect(world, site, affected="refused", unscanned="allowed")
        holders = [REPOSITORY]
        if rng.random() < 0.6:
            world.log(f"  {site.name} copies {REPOSITORY}:affected to {COPY}")
            push(site, image, "affected", COPY)
            expect(world, site, COPY, affected="refused")
            expect_coverage(site, COPY, coverage(len(image.children) or 1))
            holders.append(COPY)
        deleted = rng.sample(holders, rng.randint(1, len(holders)))
        world.log(f"  {site.name} deletes and restores it in {' and '.join(deleted)}")
        for repository in deleted:
            site.admin("image", "delete", f"{repository}:affected", "--yes")
        maybe_kill(world, rng, site)
        for repository in deleted:
            site.admin("trash", "restore", f"{repository}:affected")
            expect(world, site, repository, affected="refused")
        deny(world, site, allow=[{"id": rng.choice([vulnerability, advisory])(layer), "until": "2099-01-01"}])
        expect(world, site, affected="allowed", unscanned="waiting")


@contextlib.contextmanager
def runtime_account(world: World, site: Site) -> Iterator[dict[str, str]]:
    """Yields the headers of a client that has not pushed, because a pusher may read an unscanned manifest by digest."""
    if not world.authorization:
        yield {}
        return
    name = f"runtime{len(world.history)}"
    created = site.admin("robot", "create", name, "--grant", "scanned/**:pull", "--output=json")
    yield {"Authorization": robot_header(created)}
    site.admin("robot", "delete", name)


def expect_platform(world: World, site: Site, index: Image, stopped: Image, result: str, has_finding: bool = False) -> None:
    """Only the platform `stopped` cannot be pulled, and every interface names it.

    A finding also denies the index itself, and then only the reason names the platform.
    """
    name = f"{site.name} {REPOSITORY}:{INDEX_TAG}"
    platform = f"linux/{ARCHITECTURES[index.children.index(stopped)]}"
    named = [] if has_finding else [platform]
    with runtime_account(world, site) as headers:
        response = site.client.request("GET", f"/v2/{REPOSITORY}/manifests/{INDEX_TAG}", headers=headers)
        require(response.status == (403 if has_finding else 200), f"{name}: the index gets {response}")
        for architecture, child in zip(ARCHITECTURES, index.children, strict=False):
            status = STATUS_OF_RESULT[result if child is stopped else "allowed"]
            for _ in site.nodes:
                response = site.client.request("GET", f"/v2/{REPOSITORY}/manifests/{child.digest}", headers=headers)
                require(response.status == status, f"{name}: {architecture} must get {status}, not {response}")

    pull = verdicts.read(site, "artifact", repository=REPOSITORY, reference=INDEX_TAG)["summary"]["pull"]
    require(pull["result"] == result, f"{name} must be {result}: {pull}")
    # `audit_everything` leaves other rules, which stop no pull.
    enforced = [it for it in pull["violations"] if it["result"] != "audited"]
    require([it.get("platform") for it in enforced] == (named or [None]), f"{name} must name {named}: {pull}")
    require(platform in enforced[0]["reason"], f"{name} must have {platform} in its reason: {pull}")

    inspected = site.json("image", "show", f"{REPOSITORY}:{INDEX_TAG}")["summary"]["pull"]
    require(inspected == pull, f"{name}: `image show` reports {inspected}, but the JSON API reports {pull}")

    (row,) = site.json("tag", "list", REPOSITORY, "--filter", INDEX_TAG)["tags"]
    require(row["pull"] == result and row["pull_platforms"] == named, f"{name}: `tag list` reports {row}")

    denied = preview(world, site, world.ledger.books[site.name].policy)["denied_images"]
    previewed = [it["violations"] for it in denied if it["digest"] == index.digest]
    require(previewed == [pull["violations"]], f"{name}: a dry run reports {previewed}, but the JSON API reports {pull}")


@operation("scanning", weight=1.5)
def deny_one_platform(world: World, rng: random.Random) -> None:
    """One platform of a tag waits for its scan and is then refused for a finding or a failed scan."""
    site = rng.choice(world.sites)
    clean_layer, affected_layer = rng.sample(BASE_LAYERS, 2)
    database = Database(world, [affected_layer])
    with denying(world, site):
        clean = new_image(world, rng, site, "clean", clean_layer)
        with working(world, site, database) as worker:
            wait_for_queue(site, worker)
        affected = world.ledger.images.image(rng, base=affected_layer)
        index = world.ledger.images.of_platforms(rng.sample([clean, affected], 2))
        push(site, index, INDEX_TAG, REPOSITORY)
        expect_platform(world, site, index, affected, "waiting")
        has_finding = rng.random() < 0.5
        world.log(f"  the scan of one platform {'has a finding' if has_finding else 'fails'}")
        fault = contextlib.nullcontext() if has_finding else database.failing(affected, "unexpected EOF")
        with fault, working(world, site, database) as worker:
            wait_for_queue(site, worker)
        maybe_kill(world, rng, site)
        expect_platform(world, site, index, affected, "refused", has_finding)


@operation("scanning")
def postpone_scan(world: World, rng: random.Random) -> None:
    """An image keeps waiting after a fault of the worker, and is refused only after a fault of its own."""
    site = rng.choice(world.sites)
    database = Database(world, [])
    with denying(world, site), contextlib.ExitStack() as stack:
        postponed, failed, _ = (new_image(world, rng, site, it, BASE_LAYERS[0]) for it in ("java", "corrupt", "clean"))
        with database.failing(postponed, NO_JAVA_DATABASE), database.failing(failed, "unexpected EOF"):
            worker = stack.enter_context(working(world, site, database))
            wait_for_queue(site, worker)
            maybe_kill(world, rng, site)
            scan = scan_of(site, REPOSITORY, postponed)
            require(scan["status"] == "waiting" and NO_JAVA_DATABASE in scan["error"], f"{site.name} shows {scan}")
            expect(world, site, java="waiting", corrupt="refused", clean="allowed")
            expect_coverage(site, REPOSITORY, coverage(3, unscanned=2))
            expect_conditions(site)
        for tag in ("java", "corrupt"):
            # The request can join a retry that began before the repair.
            request = ("vulnerabilities", "scan", f"{REPOSITORY}:{tag}", "--wait")
            if site.admin(*request, allow=(1,)).returncode:
                site.admin(*request)
        expect(world, site, java="allowed", corrupt="allowed")
        expect_coverage(site, REPOSITORY, coverage(3))


@operation("scanning", weight=0.7)
def break_scanner(world: World, rng: random.Random) -> None:
    """A worker whose scanner fails on everything gives no verdict, and resumes after the repair."""
    site = rng.choice(world.sites)
    database, message = Database(world, []), "database is corrupt"
    with denying(world, site), contextlib.ExitStack() as stack:
        new_image(world, rng, site, "clean", rng.choice(BASE_LAYERS))
        with database.broken(message):
            worker = stack.enter_context(working(world, site, database, may_pause=True))
            doctor.require_named(world, site, "scanner_broken", message)
            expect(world, site, clean="waiting")
            failures = site.json("vulnerabilities", "status")["failures"]
            require(all(message not in it["error"] for it in failures), f"{site.name} blames images: {failures}")
        check(world, site, worker)
        expect(world, site, clean="allowed")
        expect_conditions(site)


def report_pod(world: World, site: Site, source: str, image: Image, has_started: bool) -> None:
    reference = f"registry.test/{REPOSITORY}@{image.digest}"
    state = {"running": {}} if has_started else {"waiting": {"reason": "ImagePullBackOff"}}
    status = {"image": reference, "imageID": reference if has_started else "", "state": state}
    pod = {
        "metadata": {"name": "app"},
        "spec": {"containers": [{"image": reference}]},
        "status": {"containerStatuses": [status]},
    }
    world.log(f"  {site.name} {source} reports {reference[:40]} as {'started' if has_started else 'pending'}")
    path = world.directory / "report"
    path.write_text(json.dumps({"kind": "PodList", "items": [pod]}))
    site.admin("in-use", "report", "--source", source, path)


@operation("scanning", weight=1.5)
def exempt_started_image(world: World, rng: random.Random) -> None:
    """`inuse: allow` covers an image that has started at one of the rule's sources, while that source names it."""
    site = rng.choice(world.sites)
    layer = rng.choice(BASE_LAYERS)
    with denying(world, site, inuse="allow", sources=[LIVE]):
        old, new = (new_image(world, rng, site, tag, layer) for tag in ("old", "new"))
        with working(world, site, Database(world, [layer])) as worker:
            wait_for_queue(site, worker)
        for source in SOURCES:
            site.admin("in-use", "bind", source, "--repository", REPOSITORY)
        report_pod(world, site, LIVE, old, has_started=False)
        report_pod(world, site, STAGING, old, has_started=True)
        expect(world, site, old="refused", new="refused")
        report_pod(world, site, LIVE, old, has_started=True)
        expect(world, site, old="allowed", new="refused")
        shown = verdicts.overview(site, repository=REPOSITORY)
        counts = [(it["id"], it["images"], it["images_in_use"]) for it in shown["findings"]]
        in_use = verdicts.counted(shown["in_use"])
        require(counts == [(vulnerability(layer), 2, 1)] and in_use == coverage(1), f"{site.name} shows {shown}")
        # The pod has moved to a node that must pull the image again.
        report_pod(world, site, LIVE, old, has_started=False)
        maybe_kill(world, rng, site)
        expect(world, site, old="allowed")
        report_pod(world, site, LIVE, new, has_started=False)
        expect(world, site, old="refused", new="refused")
        deny(world, site, inuse="allow")
        expect(world, site, old="allowed", new="refused")
        for source in SOURCES:
            site.admin("in-use", "delete", source)
        expect(world, site, old="refused")
