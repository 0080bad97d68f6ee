"""The remote admin port. Roles hold, and leader-only commands work, through every node and after restores."""

import subprocess
import urllib.parse

import credentials
from browser import Browser, attribute
from failure import DEADLINE, require, until
from operations import SKIPPED, operation
from servers import REFUSED, UNREACHABLE
from world import DEVELOPER


def log_in(world, site, node, user):
    """Saves a context for one node, and returns the flags that select it."""
    url, ca = f"https://{node.remote}", world.certificates() / "ca.pem"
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
    site.run("whoami", *viewer)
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


def log_in_with_code(world, site, node, get_code):
    """Runs `login --web` against one node, and pastes `get_code(page)`. Returns the exit code and the errors."""
    url, ca = f"https://{node.remote}", world.certificates() / "ca.pem"
    command = [world.binary, "login", "--web", url, "--ca", ca, "--name", "web"]
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen(command, env=site.environment, text=True, **pipes) as process:
        printed = next((line.strip() for line in process.stderr if line.startswith("  http")), "")
        page = urllib.parse.urlsplit(printed)
        code = get_code(f"{page.path}?{page.query}") if printed else ""
        errors = process.communicate(f"{code}\n", DEADLINE)[1]
    return process.returncode, errors


@operation("administration")
def log_in_with_a_browser(world, rng):
    """The browser's requests go to all nodes in turn, and the CLI's to any one."""
    if not world.has_remote_admin:
        return SKIPPED
    site = rng.choice(world.sites)
    node, signs_out = rng.choice(site.running()), rng.random() < 0.3
    world.log(f"  {node.name}: login --web{', but the browser signs out' if signs_out else ''}")
    codes = []

    def confirm(page):
        browser = Browser(site.client)
        browser.submit("/ui/login", username=DEVELOPER, password=credentials.PASSWORD)
        codes.append(attribute(browser.submit(page), "data-copy"))
        if signs_out:
            browser.submit("/ui/logout")
        return codes[-1]

    def expect(expected, get_code):
        def attempt():
            result = log_in_with_code(world, site, node, get_code)
            return result[0] not in (1, UNREACHABLE) and result

        status, errors = until(f"{node.name} decides on a code", attempt)
        require(status == expected, f"{node.name}: `login --web` exited with {status}, not {expected}: {errors}")

    expect(REFUSED if signs_out else 0, confirm)
    # Another command has another verifier.
    expect(REFUSED, lambda _page: codes[-1])
    if not signs_out:
        shown = site.run("whoami", "--context", "web").stdout
        require(f"as {DEVELOPER} (viewer)" in shown, f"{node.name} gave the session another identity: {shown}")
        site.run("logout", "web", allow=(1, UNREACHABLE))
