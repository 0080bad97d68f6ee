"""A robot from Harbor keeps its login name, and its old secret never returns once it is withdrawn."""

import hashlib

from failure import require
from operations import SKIPPED, operation
from operations.backups import back_up, return_to
from operations.settings import kill_leader
from team import ALLOWED, UNKNOWN, basic

SECRET = "Harbor-secret-1"


def document(name):
    salt = hashlib.sha256(name.encode()).hexdigest()[:32]
    key = hashlib.pbkdf2_hmac("sha256", SECRET.encode(), salt.encode(), 4096, 16).hex()
    return {
        "kind": "Robot",
        "name": name,
        "login": f"robot${name}",
        "secrethash": f"pbkdf2:sha256:4096${salt}${key}",
        "expires": "never",
        "grants": [{"repository": "local/**", "actions": ["pull"]}],
    }


@operation("harbor")
def import_robots_and_withdraw_their_secrets(world, rng):
    site = rng.choice(world.sites)
    if not world.authorization:
        return SKIPPED
    names = kept, rotated, revoked = [f"harbor{len(world.history)}-{it}" for it in ("kept", "rotated", "revoked")]
    world.log(f"  {site.name} imports {', '.join(names)}")

    def expect(when, name, secret, statuses):
        response = site.client.request("GET", "/v2/", headers={"Authorization": basic(f"robot${name}", secret)})
        require(response.status in statuses, f"{when}, {site.name} answers robot${name} with {response}")

    def apply_and_check(when):
        world.apply_settings(site, list(map(document, names)))
        expect(when, kept, SECRET, ALLOWED)
        expect(when, rotated, secret, ALLOWED)
        for name in (rotated, revoked):
            expect(when, name, SECRET, UNKNOWN)

    world.apply_settings(site, list(map(document, names)))
    for name in names:
        expect("after the import", name, SECRET, ALLOWED)
    point = back_up(world, rng, site)
    secret = site.json("robot", "rotate", rotated)["secret"]
    site.admin("robot", "delete", revoked)
    if rng.random() < 0.25:
        site.wait_for_archive()
        kill_leader(world, site)
    if rng.random() < 0.5:
        apply_and_check("after the file was applied again")
    return_to(world, site, point)
    apply_and_check("after a restore")
    for name in names:
        site.admin("robot", "delete", name)
    return None
