"""Exceptions to a vulnerability rule, and the warnings around them."""

import datetime
import random

import doctor
from images import BASE_LAYERS
from scanners import Database, vulnerability, working
from verdicts import wait_for_queue
from world import World

from operations import operation
from operations.forms import sign_in
from operations.gate import maybe_kill, push
from operations.scanning import COPY, LIVE, REPOSITORY, deny, denying, expect, new_image, report_pod


def in_days(days: int) -> str:
    return str(datetime.datetime.now(datetime.UTC).date() + datetime.timedelta(days))


@operation("scanning", weight=2)
def excuse_running_image(world: World, rng: random.Random) -> None:
    """A running image is refused, is excused in its repository alone, and is refused again when that ends."""
    site = rng.choice(world.sites)
    layer = rng.choice(BASE_LAYERS)
    entry = {"id": vulnerability(layer), "repositories": [REPOSITORY], "reason": "not reachable"}
    with denying(world, site):
        image = new_image(world, rng, site, "running", layer)
        push(site, image, "running", COPY)
        with working(world, site, Database(world, [layer])) as worker:
            wait_for_queue(site, worker)
        site.admin("in-use", "bind", LIVE, "--repository", "scanned/**")
        report_pod(world, site, LIVE, image, has_started=True)
        doctor.require_named(world, site, "in_use_refused", f"{REPOSITORY}:running@{image.digest}")

        if rng.random() < 0.5 and (browser := sign_in(world, site)):
            world.log(f"  {site.name} adds an exception in the web UI")
            browser.submit(f"/ui/exception/{REPOSITORY}:running?id={entry['id']}", reason="soak", until=in_days(5))
        else:
            deny(world, site, allow=[{**entry, "until": in_days(5)}])
        maybe_kill(world, rng, site)
        expect(world, site, running="allowed")
        expect(world, site, COPY, running="refused")
        doctor.require_ended(world, site, "in_use_refused")
        doctor.require_named(world, site, "exception_expiring", f"will then refuse 1 image in {REPOSITORY}")

        deny(world, site, allow=[{**entry, "until": in_days(-1)}])
        expect(world, site, running="refused")
        doctor.require_named(world, site, "exception_expiring", "now refuses")
        doctor.require_named(world, site, "in_use_refused", REPOSITORY)
        site.admin("in-use", "delete", LIVE)
    doctor.require_ended(world, site, "in_use_refused")
    doctor.require_ended(world, site, "exception_expiring")
