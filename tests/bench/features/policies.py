"""The cost of repository policies, and the duration of a retention preview."""

import base64
import json
import re
import statistics
import time

from gotools import Problem
from parts import image_round
from scale import scaled
from servers import ran, running
from wire import MANIFEST, Batches, Connection, Image, digest_of, manifest, request

CLIENTS = 8
ROUNDS = 5
REPOSITORY = "bench/app"
ALL_POLICIES = """
immutability: [{repositories: [bench/**], tags: [v*]}]
retention: [{repositories: [bench/**], keep: {last: 20, pushedwithin: 168h, pulledwithin: 720h}}]
quotas: [{prefix: bench, size: 500GiB}]
signatures: [{repositories: [bench/**], cosign: {keys: [cosign.pub]}}]
"""


def apply(server, directory, document):
    path = directory / "policy.yml"
    path.write_text(document)
    server.run("policy", "apply", path)


def signature_of(image, directory):
    """The tag and content of a cosign signature. Writes its public key to cosign.pub."""
    key, payload, signed = (directory / name for name in ("cosign.key", "payload", "signature"))
    digest = digest_of(image.manifest)
    claim = {"type": "cosign container image signature", "image": {"docker-manifest-digest": digest}}
    payload.write_text(json.dumps({"critical": claim}))
    ran(["openssl", "ecparam", "-name", "prime256v1", "-genkey", "-out", key])
    ran(["openssl", "pkey", "-in", key, "-pubout", "-out", directory / "cosign.pub"])
    ran(["openssl", "dgst", "-sha256", "-sign", key, "-out", signed, payload])
    signature = Image("signature")
    signature.layer = payload.read_bytes()
    signature.layer_digest = digest_of(signature.layer)
    layer = {
        "mediaType": "application/vnd.dev.cosign.simplesigning.v1+json",
        "digest": signature.layer_digest,
        "size": len(signature.layer),
        "annotations": {"dev.cosignproject.cosign/signature": base64.b64encode(signed.read_bytes()).decode()},
    }
    signature.manifest = json.dumps({**json.loads(signature.manifest), "layers": [layer]}).encode()
    return digest.replace(":", "-") + ".sig", signature


def get_rate(port, path):
    output = ran(["wrk", "-t1", "-c32", "-d1s", f"http://127.0.0.1:{port}/v2/{REPOSITORY}/{path}"])
    if "Non-2xx" in output:
        raise Problem(f"GET {path} failed:\n{output}")
    return float(re.search(r"Requests/sec:\s*([\d.]+)", output)[1])


def rates(directory, has_policies):
    """Per second on a new node: image pushes, image pulls and manifest pulls."""
    image = Image("signed")
    with running("roadstead", directory) as server:
        with Connection(server.port) as connection:
            connection.push_image(REPOSITORY, "signed", image)
            connection.push_image(REPOSITORY, *signature_of(image, directory))
            connection.push_image(REPOSITORY, "unsigned", Image("unsigned"))
            apply(server, directory, ALL_POLICIES if has_policies else "{}")
            connection.ask(request("GET", f"/v2/{REPOSITORY}/manifests/unsigned"), expect=403 if has_policies else 200)
        manifests = get_rate(server.port, "manifests/signed")
        blobs = get_rate(server.port, f"blobs/{image.layer_digest}")
        images, seconds, _ = image_round(server, CLIENTS, scaled(300), True, 3)
        return images / seconds, 1 / (1 / manifests + 2 / blobs), manifests


def overhead(report, directory):
    """Five alternating rounds without a policy and with immutability, retention, a quota and a required cosign
    signature. Eight clients push small images. Image pulls are derived from wrk's rates as one manifest and two blobs.
    """
    rounds = [[rates(directory / f"policies-{number}-{on}", on) for on in (False, True)] for number in range(ROUNDS)]
    for column, what in enumerate(["image pushes", "image pulls", "manifest pulls"]):
        baseline, rate = (statistics.median(pair[on][column] for pair in rounds) for on in (False, True))
        report.row(f"{what} per second, no policy", {"roadstead": baseline}, "{:.0f}")
        report.row(f"{what} per second, all policies", {"roadstead": rate}, "{:.0f}")
        report.at_least(f"{what} with all policies, relative to none", rate / baseline, 0.9)


def preview(report, directory):
    """`roadstead retention preview` of one repository with 100,000 tags, of which all but 20 have expired.
    Each tag has its own manifest, and the blobs are shared.
    """
    image, count = Image("base"), scaled(100_000)

    def put(number):
        body = manifest(image.config_digest, len(image.config), [(image.layer_digest, len(image.layer))], str(number))
        return 1, request("PUT", f"/v2/{REPOSITORY}/manifests/build-{number}", body, MANIFEST) + body

    with running("roadstead", directory / "retention") as server:
        with Connection(server.port) as connection:
            connection.push_image(REPOSITORY, "build-0", image)
        batches = Batches(server.port, 32)
        batches.send(map(put, range(1, count - 20)))
        batches.close()
        with Connection(server.port) as connection:
            for number in range(20):
                connection.push_image(REPOSITORY, f"kept-{number}", Image(str(number)))
        apply(server, directory, "retention: [{repositories: [bench/**], keep: {last: 20}}]")
        before, started = server.memory("VmHWM"), time.monotonic()
        output = server.run("retention", "preview").stdout
        seconds, after = time.monotonic() - started, server.memory("VmHWM")
    if output.count("build-") != count - 20:
        raise Problem(f"unexpected preview: {output[-200:]}")
    report.row("peak resident MB before the retention preview", {"roadstead": before}, "{:.0f}")
    report.row("peak resident MB after the retention preview", {"roadstead": after}, "{:.0f}")
    report.row_at_most(f"seconds for a retention preview of {count:,} tags", seconds, "{:.2f}", 5)


PARTS = {"policies": overhead, "retention": preview}
