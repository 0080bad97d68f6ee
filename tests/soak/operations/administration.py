"""The remote admin port. Roles hold, and leader-only commands work, through every node and after restores."""

import credentials
from failure import require, until
from operations import SKIPPED, operation
from servers import REFUSED, text
from world import DEVELOPER


def log_in(world, site, node, user):
    """Saves a context for one node, and returns the flags that select it."""
    url, ca = f"https://{text(node.remote)}", world.certificates() / "ca.pem"
    command = ["login", url, "--ca", ca, "--username", user, "--password-stdin", "--name", user]
    until(
        f"{user} logs in to {node.name}",
        lambda: site.run(*command, stdin=credentials.PASSWORD, allow=(1, 6)).returncode == 0,
    )
    return "--context", user


@operation("administration", weight=2)
def administer_through_any_node(world, rng):
    if not world.has_remote_admin:
        return SKIPPED
    site = rng.choice(world.sites)
    node = rng.choice(site.running())
    command = rng.choice([("gc", "run", "--dry-run"), ("verify",)])
    world.log(f"  {node.name}: {' '.join(command)} over the remote admin port")
    viewer = log_in(world, site, node, DEVELOPER)
    site.run("context", "show", *viewer)
    refused = site.run(*command, *viewer, allow=(REFUSED,))
    require("operator role" in refused.stderr, f"{node.name} lets a viewer run {command}: {refused.output}")

    admin = log_in(world, site, node, credentials.USER)

    def reaches_leader():
        # Paused collection and verification results are the leader's own responses.
        result = site.run(*command, *admin, allow=(1, 6, REFUSED, 8))
        require(" role" not in result.stderr, f"{node.name} refuses an administrator: {result.output}")
        return result.returncode not in (1, 6) and "leader" not in result.stderr

    until(f"{node.name} has the leader run {command}", reaches_leader)
    for user in (DEVELOPER, credentials.USER):
        site.run("logout", user, allow=(1, 6))
