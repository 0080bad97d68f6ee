"""Cluster DNS for Services. Docker resolves the names of running pods, and forwards other queries here."""

import socket
import socketserver
import struct
import threading

from harness import shared

HEADER_BYTES = 12
TYPE_A = 1


def addresses(api, name):
    """Returns a Service's cluster IP, or for a headless Service the addresses of its ready pods."""
    labels = name.removesuffix(".svc.cluster.local").split(".")
    if len(labels) != 2:
        return []
    service, namespace = labels
    found = api("GET", f"/api/v1/namespaces/{namespace}/services/{service}")
    if not found:
        return []
    if found["spec"]["clusterIP"] != "None":
        return [found["spec"]["clusterIP"]]
    selector = ",".join(f"{label}={value}" for label, value in found["spec"]["selector"].items())
    return [
        pod["status"]["podIP"]
        for pod in api("GET", f"/api/v1/namespaces/{namespace}/pods?labelSelector={selector}")["items"]
        if "deletionTimestamp" not in pod["metadata"]
        and any((condition["type"], condition["status"]) == ("Ready", "True") for condition in pod["status"].get("conditions", []))
    ]


def serve(api):
    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            query, connection = self.request
            labels, end = [], HEADER_BYTES
            while length := query[end]:
                labels.append(query[end + 1 : end + 1 + length].decode())
                end += 1 + length
            found = addresses(api, ".".join(labels))
            answers = found if int.from_bytes(query[end + 1 : end + 3], "big") == TYPE_A else []
            # The last four bits of the flags are the response code; 3 is NXDOMAIN.
            header = query[:2] + struct.pack("!5H", 0x8180 if found else 0x8183, 1, len(answers), 0, 0)
            records = (struct.pack("!3HIH", 0xC00C, TYPE_A, 1, 0, 4) + socket.inet_aton(answer) for answer in answers)
            connection.sendto(header + query[HEADER_BYTES : end + 5] + b"".join(records), self.client_address)

    server = shared.enter_context(socketserver.ThreadingUDPServer((api.host, 53), Handler))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    shared.callback(server.shutdown)
