"""A node that is supervised by the settings of its systemd unit file."""

import re
import signal
import threading
from pathlib import Path

from kit.nodes import Node
from kit.waiting import DEADLINE


def assignments(file):
    return dict(re.findall(r"^(\w+)=(.*)$", file.read_text(), re.M))


class Unit(Node):
    """`home` has the unit file and its environment file. `exits` has the exit statuses since the last start."""

    ready_timeout = command_timeout = DEADLINE
    max_delay, has_own_session = 0.3, False

    def serve(self):
        self._service = assignments(self.home / "roadstead.service")
        assert self._service["Restart"] == "on-failure", "only Restart=on-failure is implemented"
        # The unit has the path that the process sees. Here the file is next to the unit.
        variables = assignments(self.home / Path(self._service["EnvironmentFile"]).name)
        command = [*self.prefix, "env", "-i", *map("=".join, variables.items()), *self._service["ExecStart"].split()]
        self._stopped, self._lock, self.exits = threading.Event(), threading.Lock(), []
        self.launch(command)
        threading.Thread(target=self._supervise, args=(command, self.process, self._stopped, self.exits), daemon=True).start()

    def _supervise(self, command, process, stopped, exits):
        final = {0, *map(int, self._service["RestartPreventExitStatus"].split())}
        while True:
            exits.append(process.wait())
            stopped.wait(float(self._service["RestartSec"]))
            with self._lock:
                if stopped.is_set() or exits[-1] in final:
                    return
                self.launch(command)
                process = self.process

    def _end(self, number):
        with self._lock:
            self._stopped.set()
        return self.process.end(number, float(self._service["TimeoutStopSec"]))

    def stop(self):
        """Ends the process as `systemctl stop` would, and returns its exit status."""
        return self._end(signal.SIGTERM)

    def kill(self):
        """Ends the process without a restart, as the loss of its machine would."""
        if self.is_started:
            self._end(signal.SIGKILL)
