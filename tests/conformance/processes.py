"""The processes of a run. Each has its own session, so that Ctrl-C reaches only the run, which ends them in order."""

import contextlib
import os

from kit.servers import Server


def say(text):
    print(f"conformance: {text}", flush=True)


def stop(server):
    if server.is_started and server.shut_down() is None:
        say(f"{server.name} did not stop within {server.stop_timeout} s of SIGTERM and was killed")


@contextlib.contextmanager
def started(command, home, log, address="", environment=os.environ):
    server = Server(command[0], home, command, address, log)
    server.inherited = environment
    server.serve()
    try:
        yield server
    finally:
        stop(server)
