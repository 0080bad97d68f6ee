"""Supervises a process by the settings of a systemd unit file."""

import re
import signal
import threading
from pathlib import Path

from kit.processes import Daemon


def assignments(file):
    return dict(re.findall(r"^(\w+)=(.*)$", file.read_text(), re.M))


class Unit:
    def __init__(self, file, prefix, log):
        """Starts the unit's command as the arguments of `prefix`, which must exec it."""
        self._settings, self._prefix, self._log = assignments(file), prefix, log
        assert self._settings["Restart"] == "on-failure", "only Restart=on-failure is implemented"
        # The unit has the path that the process sees. Here the file is next to the unit.
        self._environment = assignments(file.with_name(Path(self._settings["EnvironmentFile"]).name))
        self._stopped, self._lock = threading.Event(), threading.Lock()
        self.exits = []
        self._spawn()
        threading.Thread(target=self._supervise, daemon=True).start()

    def _spawn(self):
        variables = map("=".join, self._environment.items())
        command = [*self._prefix, "env", "-i", *variables, *self._settings["ExecStart"].split()]
        self.process = Daemon(command, self._log)

    def _supervise(self):
        final = {0, *map(int, self._settings["RestartPreventExitStatus"].split())}
        while True:
            self.exits.append(self.process.wait())
            self._stopped.wait(float(self._settings["RestartSec"]))
            with self._lock:
                if self._stopped.is_set() or self.exits[-1] in final:
                    return
                self._spawn()

    def _end(self, number):
        with self._lock:
            self._stopped.set()
        return self.process.end(number, float(self._settings["TimeoutStopSec"]))

    def stop(self):
        """Ends the process as `systemctl stop` would, and returns its exit status."""
        return self._end(signal.SIGTERM)

    def kill(self):
        """Ends the process without a restart, as the loss of its machine would."""
        self._end(signal.SIGKILL)
