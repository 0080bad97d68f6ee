"""The processes of a run. Each has its own session, so that Ctrl-C reaches only the run, which ends them in order."""

import contextlib

from kit.probes import responds
from kit.servers import Server

# Seconds. The deadlines are far above what is normal: reaching one means that something hangs.
READY_WITHIN = 60
STOPPED_WITHIN = 30


def say(text):
    print(f"conformance: {text}", flush=True)


class Process(Server):
    """Can be killed, and started again with what it had on disk."""

    def __init__(self, name, command, log, **options):
        super().__init__(name, log)
        self._command, self._options = command, options

    def start(self):
        self.launch(self._command, start_new_session=True, **self._options)

    def wait_for_path(self, port, path):
        self.wait_until_ready(lambda: responds(port, path), READY_WITHIN, max_delay=0.05)

    def stop(self):
        if self.is_started and self.shut_down(STOPPED_WITHIN) is None:
            say(f"{self.name} did not stop within {STOPPED_WITHIN} s of SIGTERM and was killed")


@contextlib.contextmanager
def started(command, log, **options):
    process = Process(command[0], command, log, **options)
    process.start()
    try:
        yield process
    finally:
        process.stop()
