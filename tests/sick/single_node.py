"""Cases for a node that has no peer to step aside for."""

from checks import check_exits, check_return
from clients import Image, KeepAlive
from faults import no_space
from harness import wait_for

# Seconds within which the node must serve after its start.
START = 20


def start_on_full_disk(end, site, report):
    """The disk has no free byte when the node starts. It serves pulls, and pushes once there is space."""
    (node,) = site.nodes
    client, images = KeepAlive(site, node.client.address), [Image() for _ in range(3)]
    for image in images:
        client.push(image)
    end(node.unit)
    with no_space(site, node, None):
        node.start()
        began = report.log("started on a full disk")
        wait_for("the node to be ready", node.client.ready, START)
        report.figures.append(f"ready after {report.log('ready') - began:.1f} s")
        wait_for("`disk_full`", lambda: any(it["name"] == "disk_full" for it in node.conditions()), START)
        node.client.request("POST", "/v2/app/blobs/uploads/", 503)
        for image in images:
            client.pull(image, "tag")
            client.pull(image, "digest")
        check_exits(site, [])
    check_return(site, report)
    client.push(image := Image())
    for it in (image, *images):
        client.pull(it, "tag")
