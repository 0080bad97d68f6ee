"""Cases for a node that has no peer to step aside for."""

import time

from checks import check_exits, check_return
from clients import Image, KeepAlive
from faults import no_space
from kit.waiting import wait_for
from repeat import repeating

# Seconds within which the node must serve after its start.
START = 20
# Seconds for which it must then serve. Its background work starts to write in this time.
SERVICE = 15


def start_on_full_disk(end, site, report):
    """The disk has no free byte when the node starts. It serves pulls, and pushes once there is space."""
    (node,) = site.nodes
    client, images = KeepAlive(site, node.client.address), [Image() for _ in range(3)]
    for image in images:
        client.push(image)
    # As on a large disk, the reserve exceeds the space that the node frees to start.
    node.configure({"storage.reserve": "20%"})
    end(node.unit)
    with no_space(site, node, None, keeps_growing=False):
        node.start()
        began = report.log("started on a full disk")
        wait_for("the node to be ready", node.client.ready, START)
        report.figures.append(f"ready after {report.log('ready') - began:.1f} s")
        wait_for("`disk_full`", lambda: any(it["name"] == "disk_full" for it in node.conditions()), START)
        node.client.request("POST", "/v2/app/blobs/uploads/", 503)
        with repeating([lambda: [client.pull(it, by) for it in images for by in ("tag", "digest")]], pause=0.5) as pulls:
            deadline = time.monotonic() + SERVICE
            wait_for("the pulls to end", lambda: pulls.errors or time.monotonic() > deadline)
        assert not pulls.errors, f"a pull failed after {len(pulls.results)} rounds: {pulls.errors[0]}"
        check_exits(site, [])
    check_return(site, report)
    client.push(image := Image())
    for it in (image, *images):
        client.pull(it, "tag")
