"""Trust that is withdrawn after a backup must stay withdrawn after its restore."""

import json

import credentials
import restores
from failure import require
from images import Image
from kit.images import INDEX, descriptor, index_of
from operations import operation
from operations.access import sign_in, valid
from operations.backups import back_up, return_to
from operations.gate import set_rules
from servers import NOT_FOUND
from team import Team, basic, robot_header

# Outside the ledger, because later restores can carry the block and the source forward again.
REPOSITORY = "withdrawn/app"
NEW_PASSWORD = "another password"
REFUSALS = (401, 429)
NOTATION = "application/vnd.cncf.notary.signature"


def expect(site, what, header, statuses):
    response = site.client.request("GET", "/v2/", headers={"Authorization": header})
    require(response.status in statuses, f"after a restore, {site.name} answers {what} with {response}")


def robots(world, rng, site, prefix):
    names = revoked, rotated = f"{prefix}-revoked", f"{prefix}-rotated"
    for name in names:
        sign_in(world, site, name, site.json("robot", "create", name, "--grant", "local/**:pull,push"))
    yield
    former = {name: valid(world, site).pop(name)[0] for name in names}
    site.admin("robot", "delete", revoked)
    sign_in(world, site, rotated, site.json("robot", "rotate", rotated))
    yield
    expect(site, "a rotated robot", valid(world, site)[rotated][0], (200,))
    for name, header in former.items():
        expect(site, f"the former secret of {name}", header, REFUSALS)


def overlap(world, rng, site, prefix):
    def issue(verb, *arguments):
        return robot_header(site.admin("robot", verb, f"{prefix}-overlap", *arguments, "--output=json"))

    first = issue("create", "--grant", "local/**:pull")
    issue("rotate", "--overlap=1h")
    yield
    current = [issue("rotate"), issue("rotate", "--overlap=1h")]
    yield
    for header in current:
        expect(site, "a secret during an overlap", header, (200,))
    expect(site, "a secret whose overlap was ended", first, REFUSALS)


def users(world, rng, site, prefix):
    names = changed, deleted = f"{prefix}-changed", f"{prefix}-deleted"
    world.apply_settings(site, [{"kind": "User", "name": it, "passwordhash": credentials.HASH} for it in names])
    yield
    entry = site.run("htpasswd", changed, stdin=NEW_PASSWORD).stdout.strip()
    world.apply_settings(site, [{"kind": "User", "name": changed, "passwordhash": entry.partition(":")[2]}])
    site.admin("user", "delete", deleted)
    yield
    expect(site, "a changed password", basic(changed, NEW_PASSWORD), (200,))
    for name in names:
        expect(site, f"the former password of {name}", basic(name, credentials.PASSWORD), REFUSALS)


def signature(world, rng, site, prefix):
    """These manifests have no blobs, which the ledger would have to track."""

    def push(reference, **fields):
        manifest = Image(INDEX, json.dumps({**index_of([]), **fields}).encode())
        response = site.client.put(REPOSITORY, reference or manifest.digest, manifest)
        require(response.ok, f"{site.name} answers a push with {response}")
        return manifest

    image = push(f"{prefix}-signed", annotations={"name": prefix})
    subject = descriptor(INDEX, image.body)
    revoked, kept = (push(None, artifactType=NOTATION, subject=subject, annotations={"signer": it}) for it in "ab")
    yield
    later = push(None, artifactType=NOTATION, subject=subject, annotations={"signer": "c"})
    for manifest in (revoked, later):
        response = site.client.request("DELETE", f"/v2/{REPOSITORY}/manifests/{manifest.digest}")
        require(response.ok, f"{site.name} answers the deletion of a signature with {response}")
    yield
    listed = [it["digest"] for it in site.client.listing(f"{REPOSITORY}/referrers/{image.digest}", "manifests")]
    require(not {revoked.digest, later.digest} & set(listed), f"a restore of {site.name} brought back a signature")
    require(kept.digest in listed, f"a restore of {site.name} lost a signature")


def block(world, rng, site, prefix):
    image = world.ledger.images.image(rng)
    yield
    set_rules(world, site, blocklist=[{"digest": image.digest, "repositories": [REPOSITORY]}])
    yield
    # Pushed only now, so that no restore point needs blobs that the ledger does not track.
    for blob in image.blobs:
        site.client.upload(REPOSITORY, blob)
    if (response := site.client.put(REPOSITORY, prefix, image)).ok:
        response = site.client.manifest(REPOSITORY, prefix)
    require(response.status == 403, f"after a restore, {site.name} answers for a blocked image with {response}")
    site.admin("repository", "delete", REPOSITORY, "--purge", "--yes", allow=(NOT_FOUND,))


def source(world, rng, site, prefix):
    yield
    site.admin("in-use", "bind", prefix, "--identity", credentials.USER, "--repository", REPOSITORY)
    yield
    response = site.client.request("PUT", f"/api/v1/in-use/{prefix}?allow_empty=true", b"")
    require(response.ok, f"after a restore, {site.name} answers a report with {response}")
    site.admin("in-use", "delete", prefix)


@operation("access")
def restore_to_before_withdrawal(world, rng):
    """Each case is a generator that pauses for the backup, and then for the restore."""
    site, prefix = rng.choice(world.sites), f"trust{len(world.history)}"
    # `block` purges the repository, so it follows `signature`.
    kinds = [robots, signature, users, block, source, overlap]
    cases = [kind(world, rng, site, prefix) for kind in kinds]

    def advance():
        for case in cases:
            next(case, None)

    advance()
    point = back_up(world, rng, site)
    advance()
    return_to(world, site, point)
    advance()


@operation("access")
def restore_withholds_until_accepted(world, rng):
    """A visibility and a member that were withdrawn return on every node, but only with the review."""
    site = rng.choice(world.sites)
    team = Team(world, rng, site)
    member = {"user": team.user["name"], "role": "guest"}
    # These manifests have no blobs, which the ledger would have to track.
    image = Image(INDEX, json.dumps(index_of([])).encode())
    repositories = [team.repository(suffix) for suffix in ("-public/app", "-shared/app", "-kept/app")]
    team.apply_as_administrator(
        {**team.user, "disabled": False},
        team.project("-public", members=[], visibility="public"),
        team.project("-shared", members=[member]),
        team.project("-kept", members=[member]),
    )
    for repository in repositories:
        require(site.client.put(repository, "v1", image).ok, f"{site.name} refuses a push to {repository}")
    point = back_up(world, rng, site)
    team.apply_as_administrator(
        team.project("-public", members=[], visibility="private"), team.project("-shared", members=[])
    )

    def expect_pulls(expected):
        headers = {"Authorization": basic(member["user"], credentials.PASSWORD)}
        for _ in range(2 * len(site.nodes)):
            found = [site.client.request("GET", f"/v2/{it}/manifests/v1", headers=headers).status for it in repositories]
            require(found == expected, f"after a restore, {site.name} answers {found} instead of {expected}")

    return_to(world, site, point, before_review=lambda: expect_pulls([403, 403, 200]))
    expect_pulls([200, 200, 200])
    team.remove()
    # This point and that of the replaced state would bring the team back.
    del restores.points(world, site)[-2:]
