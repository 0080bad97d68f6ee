"""What every proxy owes the clients of a node that goes silent or drains."""

import contextlib
import http.client
import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

from kit.images import sha256
from kit.waiting import wait_for

FAILOVER_SECONDS = 10
# A random choice among three nodes leaves a given node without a client in 0.2% of the runs.
CLIENTS = 16
HALF = 512 << 10
TRICKLE = 8 << 10


def during_checks(seconds=FAILOVER_SECONDS):
    """Yields repeatedly, for as long as a proxy may take to react to a change."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        yield
        time.sleep(0.2)


def connect(client):
    if client.tls:
        return http.client.HTTPSConnection(client.address, timeout=30, context=client.tls)
    return http.client.HTTPConnection(client.address, timeout=30)


class Upload:
    """A request that has sent half of its blob."""

    def __init__(self, client, location):
        self.content, self.connection = os.urandom(2 * HALF), connect(client)
        url = urlsplit(location)
        self.connection.request("PUT", f"{url.path}?digest={sha256(self.content)}&{url.query}", self.content[:HALF],
                                {**client.headers, "Content-Length": 2 * HALF})
        self.sent = HALF

    def trickle(self):
        self.connection.send(self.content[self.sent : self.sent + TRICKLE])
        self.sent += TRICKLE

    def finish(self):
        """Returns the status, or the error that ended the connection."""
        with contextlib.closing(self.connection):
            try:
                self.connection.send(self.content[self.sent :])
                return self.connection.getresponse().status
            except OSError as error:
                return error


def start_uploads(client):
    locations = [client.start_upload() for _ in range(CLIENTS)]
    uploads = [Upload(client, location) for location in locations]
    # This gives the nodes time to take over the uploads that others started.
    client.push()
    return uploads


@contextlib.contextmanager
def uploads_survive(client):
    """Checks that uploads in progress succeed after the proxy has reacted to what the block does."""
    uploads, done = start_uploads(client), threading.Event()

    def keep_sending():
        # A node ends an upload that stalls.
        while not done.wait(2):
            for upload in uploads:
                upload.trickle()

    with ThreadPoolExecutor() as pool:
        sender = pool.submit(keep_sending)
        try:
            yield
            for _ in during_checks():
                client.request("GET", "/v2/")
        finally:
            done.set()
        sender.result()
    outcomes = [upload.finish() for upload in uploads]
    assert outcomes == [201] * CLIENTS, outcomes


def check_drain(client, drain, node):
    def is_closed():
        with contextlib.suppress(ConnectionRefusedError):
            node.request("GET", "/livez")
            return False
        return True

    with uploads_survive(client):
        drain()
        wait_for("the node to close its port", is_closed)


def check_silence(client, silence, ends_transfers=True):
    """Checks that no request still hangs or fails 10 seconds after `silence` has stopped one node."""

    def read(connection):
        connection.request("GET", "/v2/app/manifests/latest", headers=client.headers)
        response = connection.getresponse()
        response.read()
        assert response.status == 200, response.status

    def keep_reading(connection):
        with contextlib.closing(connection):
            for _ in during_checks(FAILOVER_SECONDS + 2):
                sent = time.monotonic()
                try:
                    read(connection)
                except (AssertionError, OSError) as error:
                    assert time.monotonic() < deadline, f"a read failed after the deadline: {error!r}"
                    connection.close()
                assert time.monotonic() - sent < FAILOVER_SECONDS, "a read hung"

    def finish(upload):
        outcome = upload.finish()
        assert time.monotonic() < deadline, f"an upload ended after the deadline: {outcome!r}"

    client.push()
    uploads = start_uploads(client) if ends_transfers else []
    connections = [connect(client) for _ in range(6)]
    for connection in connections:
        read(connection)
    silence()
    deadline = time.monotonic() + FAILOVER_SECONDS
    with ThreadPoolExecutor(len(connections) + len(uploads)) as pool:
        for outcomes in [pool.map(keep_reading, connections), pool.map(finish, uploads)]:
            list(outcomes)
    assert client.push() == client.pull()
