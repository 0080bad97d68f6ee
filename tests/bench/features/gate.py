"""The cost of the pull gate."""

import json
import secrets
import statistics
import time

from features.policies import REPOSITORY, ROUNDS, apply, get_rate, signature_of
from features.scanning import report_of, work
from servers import running
from wire import Connection, Image, digest_of, request

BLOCKED_DIGESTS = 1000


def every_check(findings: list[str]) -> str:
    rule = {"repositories": ["bench/**"]}
    allow = [{"id": it, "until": "2099-01-01"} for it in findings]
    document = {
        "signatures": [{**rule, "cosign": {"keys": ["cosign.pub"]}}],
        "vulnerabilities": [{**rule, "deny": "low", "allow": allow}],
        "blocklist": [{"digest": digest_of(str(number).encode())} for number in range(BLOCKED_DIGESTS)],
        "minimumage": [{**rule, "age": "1s"}],
    }
    return json.dumps(document)


def gate(report, directory):
    """Five alternating rounds of wrk on one node, without a policy and with a signature rule, a vulnerability rule, a
    minimum age and 1,000 blocked digests. The image is signed, and has 150 findings that the rule allows.
    """
    image, secret = Image("signed"), secrets.token_hex(32)
    (directory / "scanner.secret").write_text(secret)
    lines = f"scanning:\n  secretfile: {directory / 'scanner.secret'}\n"
    scanned = json.loads(report_of(digest_of(image.manifest)))["Results"][0]["Vulnerabilities"]
    findings = [it["VulnerabilityID"] for it in scanned]
    paths = {"manifest": "manifests/signed", "blob": f"blobs/{image.layer_digest}"}
    rates = {(what, is_on): [] for what in paths for is_on in (False, True)}
    with running("roadstead", directory / "gate", settings=lines) as server:
        with Connection(server.port) as connection:
            connection.push_image(REPOSITORY, "signed", image)
            work(server.port, secret, range(1))
            connection.push_image(REPOSITORY, *signature_of(image, directory))
            # The image must reach the minimum age.
            time.sleep(1)
            apply(server, directory, every_check(findings[1:]))
            connection.ask(request("GET", f"/v2/{REPOSITORY}/manifests/signed"), expect=403)
        for is_on in (False, True) * ROUNDS:
            apply(server, directory, every_check(findings) if is_on else "{}")
            for what, path in paths.items():
                rates[what, is_on].append(get_rate(server.port, path))
    for what in paths:
        baseline, rate = (statistics.median(rates[what, is_on]) for is_on in (False, True))
        report.row(f"{what} GETs per second, no gate", {"roadstead": baseline}, "{:,.0f}")
        report.row(f"{what} GETs per second, every check", {"roadstead": rate}, "{:,.0f}")
        report.at_least(f"{what} GETs with every check, relative to none", rate / baseline, 0.9)


PARTS = {"gate": gate}
