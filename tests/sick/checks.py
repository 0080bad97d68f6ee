"""What the cases require of clients, of `doctor` and of a repaired cluster."""

import re
import time
from functools import partial

import alerts
from clients import KeepAlive
from kit.waiting import wait_for

# Seconds after a fault from which no new command may fail.
FAILOVER = 10
# Seconds within which `doctor` must name a fault, once clients have failed over.
DIAGNOSIS = 30


def check_commands(report, load, kinds, began, grace=FAILOVER):
    commands = [it for it in load.commands if it.kind in kinds]
    failed = [it for it in commands if it.error]
    last = f"{max(failed[-1].started - began, 0):.1f} s" if failed else "none"
    report.figures.insert(0, f"last failure {last} ({len(failed)} of {len(commands)} commands)")
    report.figures.append(f"slowest command {max((it.ended - it.started for it in commands), default=0):.0f} s")
    for it in commands:
        report.log(f"{it.kind} from {it.started - began:.1f} s to {it.ended - began:.1f} s: {it.error or 'ok'}")
    for it in [it for it in failed if it.started >= began + grace][:3]:
        report.problems.append(f"{it.kind}, started {it.started - began:.1f} s after the fault: {it.error[-500:]}")


def check_content(cluster, load):
    for node in cluster.nodes:
        client = KeepAlive(cluster, node.client.address)
        for image in load.acknowledged:
            client.pull(image, "tag")
    # A blob cache could hide an object that the store has lost.
    cluster.nodes[0].admin("verify")


def check_diagnosis(cluster, report, witnesses, node, pattern):
    def diagnosis(witness):
        conditions = witness.conditions()
        found = [it for it in conditions if it["node"] == node.id and re.match(pattern, "{name}: {cause}".format(**it))]
        assert found, [(it["name"], it["node"], it["cause"]) for it in conditions]
        report.log(f"doctor on {witness.name}: {conditions}")
        return {it["name"] for it in found}

    for witness in witnesses:
        wait_for(f"doctor on {witness.name} to report `{pattern}` for node {node.id}", partial(diagnosis, witness), DIAGNOSIS)
    wait_for("an alert", lambda: alerts.require_firing(cluster, node, diagnosis(witnesses[0])) or True, DIAGNOSIS)


def check_stepped_aside(cluster, node):
    node.client.request("GET", "/readyz", 503)
    node.client.request("GET", "/livez")
    peers = [it for it in cluster.nodes if it is not node]
    wait_for(f"{node.name} to hand over leadership", lambda: any(it.is_leader() for it in peers), DIAGNOSIS)


def check_return(cluster, report):
    repaired = report.log("repaired")
    cluster.wait_until_healthy()
    report.figures.append(f"healthy {time.monotonic() - repaired:.0f} s after the repair")


def check_exits(cluster, may_exit):
    for node in cluster.nodes:
        assert node in may_exit or not node.unit.exits, f"{node.name} exited with {node.unit.exits}"
        node.unit.exits.clear()


def check_no_restore_advised(conditions):
    advice = {f"{it['name']}: {it['cause']}; {it['remedy']}" for it in conditions if "restore" in it["remedy"]}
    assert not advice, f"all voters are reachable, but doctor advises a restore: {advice}"
