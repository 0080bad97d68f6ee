"""One team's slow uploads, webhooks and large deletions leave the others alone, and lists show a member only their own."""

import contextlib
import http.client
import random
import socket
from collections.abc import Iterator

import credentials
import crowd
import pages
import writes
from failure import require, until
from images import Catalog, sha256, signed_by
from operations import SKIPPED, operation, projects, traffic
from operations.content import new_version
from operations.settings import receiver
from operations.teams import team_operation
from operations.trash import any_trash, listing
from servers import NOT_FOUND, text
from team import Team, basic
from world import CREATOR, World

OWNER = basic(CREATOR, credentials.PASSWORD)
# More uploads than `buffermemory` has parts.
SLOW_UPLOADS, SLOW_CHUNKS, CHUNK_BYTES = 28, 3, 8192
SILENT_WEBHOOKS = 10


@team_operation
def upload_slowly(team: Team) -> Iterator[None]:
    """Other pushes finish while many uploads to one node stay open, and those uploads are whole afterwards."""
    world, site, rng, repository = team.world, team.site, team.rng, f"{team.name}/app"
    layers = [rng.randbytes(SLOW_CHUNKS * CHUNK_BYTES) for _ in range(SLOW_UPLOADS)]
    node, uploads, finished = rng.choice(site.running()), [], 0
    team.push("/app")
    with contextlib.ExitStack() as stack:
        for layer in layers:
            begun = site.client.request("POST", f"/v2/{repository}/blobs/uploads/")
            require(begun.status == 202, f"{site.name} answers a new upload with {begun}")
            location = begun.headers["location"]
            connection = stack.enter_context(contextlib.closing(http.client.HTTPConnection(node.address, timeout=60)))
            path = f"{location[location.index('/v2/') :]}{'&' if '?' in location else '?'}digest={sha256(layer)}"
            connection.putrequest("PUT", path)
            connection.putheader("Authorization", credentials.BASIC)
            connection.putheader("Content-Length", str(len(layer)))
            connection.endheaders()
            uploads.append((connection, layer))
        for chunk in range(SLOW_CHUNKS):
            if chunk:
                writes.push(world, site, "local/app", world.ledger.images.image(rng, CHUNK_BYTES), new_version(world))
            for connection, layer in uploads:
                with contextlib.suppress(OSError):
                    connection.send(layer[chunk * CHUNK_BYTES : (chunk + 1) * CHUNK_BYTES])
        for connection, layer in uploads:
            status = 0
            with contextlib.suppress(OSError, http.client.HTTPException):
                status = connection.getresponse().status
            require(status in (0, 201, 503), f"{node.name} answers a slow upload with {status}")
            if status == 201:
                finished += 1
                stored = site.client.request("GET", f"/v2/{repository}/blobs/{sha256(layer)}")
                require(stored.body == layer, f"{site.name} does not serve an acknowledged slow upload: {stored.status}")
    require(finished, f"{node.name} finished none of {SLOW_UPLOADS} slow uploads")
    team.push("/app", image := Catalog().of_layers(layers, team.name))
    yield
    require(site.client.pull(repository, "v1") == image.digest, "the image of the slow uploads is not served")


@team_operation
def notify_beside_silent_webhooks(team: Team) -> Iterator[None]:
    """Webhooks without events, and one whose receiver never responds, cost another webhook no event."""
    world, expected = team.world, set()

    def webhook(name: str, url: str) -> dict[str, object]:
        return {"kind": "Webhook", "name": team.name + name, "url": url, "actions": ["push"]}

    def push(suffix: str) -> str:
        team.push(f"{suffix}/app", tag=(tag := new_version(world)))
        return tag

    with (
        receiver(world, secret=None) as (url, received),
        receiver(world, secret=None) as (silent_url, overheard),
        socket.create_server(world.new_address()) as unresponsive,
    ):
        team.apply(team.project(), team.project("-silent"))
        team.apply(
            webhook("+all", url),
            webhook("+stuck", f"http://{text(unresponsive.getsockname())}/events"),
            *(webhook(f"-silent+hook{number}", silent_url) for number in range(SILENT_WEBHOOKS)),
        )
        expected.add(push(""))
        traffic(world, team.rng)
        yield
        expected.add(push(""))
        until(f"the webhook of {team.name} receives {expected}", lambda: expected <= received)
        require(not overheard, f"a webhook of {team.name}-silent received events of other projects: {overheard}")
        first = push("-silent")
        until(f"a webhook of {team.name}-silent receives its first event", lambda: first in overheard)
        require(received - {None} == expected, f"the webhook of {team.name} received {received} instead of {expected}")


@team_operation
def delete_and_restore_crowd(team: Team) -> Iterator[None]:
    """The pages of the trash list each tag of a deleted repository once, and a restore brings all of them back."""
    site, repository = team.site, team.repository("/crowd")
    team.apply(team.project())
    tags = crowd.push(site, repository, team.rng)
    team.push("/app")
    team.run("repository", "delete", repository, "--yes", allow=(NOT_FOUND,))
    traffic(team.world, team.rng)
    yield
    listed = pages.items(site, "trash", OWNER, team.rng.randint(30, 70), repository=repository)
    pairs = sorted((it["tag"], it["digest"]) for it in listed if it["tag"])
    require(pairs == sorted(tags.items()), f"the trash of {repository} lists {len(pairs)} tags, not the {len(tags)} deleted")
    visible = {it["repository"] for it in pages.items(site, "trash", OWNER, 50)}
    require(visible == {repository}, f"the owner of {team.name} sees the trash of {visible}")
    require_lists(team, [f"{team.name}/app"])
    team.run("trash", "restore", repository, allow=(NOT_FOUND,))
    yield
    restored = {it["tag"]: it["digest"] for it in pages.items(site, "tags", OWNER, 500, repository=repository, sort="name")}
    require(restored == tags, f"{repository} has {len(restored)} tags after a restore, not the {len(tags)} deleted")
    verified: set[str] = set()
    for digest in set(tags.values()):
        site.client.pull(repository, digest, verified)
    require(not listing(site, repository), f"the trash still lists {repository} after its restore")
    require_lists(team, [f"{team.name}/app", repository])


def require_lists(team: Team, expected: list[str]) -> None:
    for name, found in pages.repository_lists(team.site, OWNER, "a").items():
        require(found == expected, f"the {name} shows {found} to the owner of {team.name}, instead of {expected}")


@operation("trash")
def page_through_trash(world: World, rng: random.Random) -> str | None:
    """Small pages add up to the whole list, which has every tag that the ledger knows to be restorable."""
    if not (found := any_trash(world, rng)):
        return SKIPPED
    site, repository, before = found
    world.log(f"  {site.name} pages through the trash of {repository}")
    tags = set(site.client.tags(repository))
    paged = pages.items(site, "trash", world.authorization, rng.randint(1, 3), repository=repository)
    lists = (paged, before, listing(site, repository))
    got, wanted, after = ([(it["tag"] or None, it["digest"] or None) for it in entries] for entries in lists)
    # A pull rule or retention may have changed the trash meanwhile.
    if after != wanted:
        return SKIPPED
    require(got == wanted, f"the pages of the trash of {site.name} {repository} have {got} instead of {wanted}")
    state = world.ledger.state(site.name, repository)
    lost = {it for it in state.recoverable_tags - tags if not signed_by(it)} - {tag for tag, _ in got}
    require(lost <= set(site.client.tags(repository)), f"the pages of the trash of {site.name} {repository} lack {lost}")
    return None


@operation("projects", weight=2)
def browse_as_member(world: World, rng: random.Random) -> str | None:
    """A member's lists have each repository of their projects that has a tag in the ledger, and none of other projects."""
    sites = [it for it in world.sites if any(projects.roles(world, it).values())]
    if not (sites := [it for it in sites if not projects.member(world, it).get("is_disabled")]):
        return SKIPPED
    site = rng.choice(sites)
    world.settle()
    world.ledger.spread()
    world.log(f"  {site.name} lists repositories for {projects.MEMBER}")
    own = tuple(f"{name}/" for name, role in projects.roles(world, site).items() if role)
    states = world.ledger.books[site.name].repositories
    tagged = {name for name, it in states.items() if any(None not in it.permitted(tag) for tag in it.named())}
    expected = {name for name in tagged if name.startswith(own)}
    for name, found in pages.repository_lists(site, projects.BASIC, "app").items():
        what = f"the {name} of {site.name} shows {found} to a member of {own}"
        require(found == sorted(set(found)) and all(it.startswith(own) for it in found), what)
        require(expected <= set(found), f"{what}, but the ledger has {sorted(expected)}")
    return None
