"""A Roadstead node: its configuration, its CLI, its metrics and its access log."""

import json
import os
import re
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from kit import access_log
from kit.client import USER_AGENT, fetched
from kit.configuration import Sections, render
from kit.ports import free_address
from kit.processes import BINARY, Result, execute
from kit.servers import Server
from kit.waiting import until

# This user has not logged in, but is on the node and trusts its certificate.
NOBODY = "nobody"
LOGGED_WITHIN = 30


class Node(Server):
    """The node keeps its files in `home`. Commands run in `directory`, by default as `user`.

    Each start writes `sections` and `settings` to the configuration file; see `render`.
    """

    user = NOBODY
    # Seconds for a command. The slowest ones move gigabytes.
    command_timeout: float | None = 420
    # Runs the node and its commands elsewhere, such as in a network namespace. It must exec its arguments.
    prefix: Sequence[object] = ()

    def __init__(
        self,
        home: Path,
        settings: str = "",
        binary: Path = BINARY,
        *,
        name: str = "the registry",
        log: Path | None = None,
        config: Path | None = None,
        address: str = "",
        admin: str = "",
        new_address: Callable[[], str] = free_address,
    ) -> None:
        """`log` also receives the access log. `config` is an existing file to start from, which is never written."""
        super().__init__(name, home, address=address or new_address(), log=log or home / "registry.log")
        self.binary, self.settings, self.directory = binary, settings, home
        self.admin, self.debug, self.peer = admin or new_address(), new_address(), new_address()
        self.config, self._writes_config = config or home / "config.yml", not config
        self.datadir = home / "metadata"
        self.http: Sections = {"addr": self.address}
        self.cluster: Sections = {"admin": {"addr": self.admin}}
        storage = {"filesystem": {"rootdirectory": str(home / "data")}, "delete": {"enabled": True}}
        self.sections: Sections = {"version": "0.1", "storage": storage, "http": self.http, "cluster": self.cluster}
        self.client_variables: dict[str, str] = {}
        self._access_log = None if log else home / "access.log"
        self._marks = 0

    def export_metrics(self) -> None:
        """Enables the listener at `debug`, which `metrics` and `is_leader` require."""
        self.http["debug"] = {"addr": self.debug, "prometheus": {"enabled": True}}

    def use_datadir(self) -> None:
        """Keeps the metadata in `datadir` instead of the store."""
        self.cluster["datadir"] = str(self.datadir)

    def configuration(self) -> Sections:
        return self.sections

    def configure(self, sections: Sections | None = None) -> None:
        self.config.write_text(render(sections or self.configuration(), self.settings))

    def serve(self, sections: Sections | None = None, **variables: str) -> None:
        """Starts the process without waiting for it. The arguments apply only to this start."""
        if self._writes_config:
            self.configure(sections)
        command = self.command_line("serve", self.config)
        if self._access_log:
            with open(self._access_log, "wb") as file:
                self.launch(command, variables, stdout=file)
        else:
            self.launch(command, variables)

    def stop(self) -> list[str]:
        """Stops the node as an operator would, and returns what was wrong with its exit and its logs."""
        if (status := self.shut_down()) is None:
            return [f"{self.name} did not stop within {self.stop_timeout} s of SIGTERM"]
        faults = [] if status == 0 else [f"{self.name} ended with status {status}"]
        if broken := [f"{it.method} {it.target} {it.status}" for it in self.requests() if it.status >= 500]:
            faults.append(f"{self.name} answered {len(broken)} requests with 5xx: {broken[:3]}")
        if errors := [line for line in self.output().splitlines() if "ERROR" in line or "panicked" in line]:
            faults.append(f"{self.name} logged errors: {errors[:3]}")
        return faults

    def command_line(self, *arguments: object) -> list[str]:
        return [str(word) for word in (*self.prefix, self.binary, *arguments)]

    def environment(self, user: str = "") -> dict[str, str]:
        """For commands. Any user but `NOBODY` has only what `roadstead login` saved, including the address and the CA."""
        user = user or self.user
        variables = {"PATH": os.environ["PATH"], "TMPDIR": str(self.directory), "TERM": "xterm"}
        if user == NOBODY:
            variables.update(self.client_variables, ROADSTEAD_ADMIN_ADDR=self.admin)
        return {**variables, "ROADSTEAD_CONTEXTS": str(self.home / f"{user}.json")}

    def spawn(self, *arguments: object, **options: Any) -> subprocess.Popen[Any]:
        return subprocess.Popen(self.command_line(*arguments), cwd=self.directory, env=self.environment(), **options)

    def run(self, *arguments: object, status: int | None = 0, user: str = "", **options: Any) -> Result:
        """Runs `roadstead ARGUMENTS`, and requires the exit status unless that is None. `options` go to `execute`."""
        statuses = None if status is None else [status]
        defaults = {"cwd": self.directory, "env": self.environment(user), "timeout": self.command_timeout}
        return execute(*self.command_line(*arguments), **{**defaults, "statuses": statuses, **options})

    def json(self, *arguments: object, **options: Any) -> Any:
        return json.loads(self.run(*arguments, "--output=json", **options).stdout)

    def apply(self, **policy: object) -> None:
        path = self.home / "policy.yml"
        path.write_text(json.dumps(policy))
        self.run("policy", "apply", path)

    def metrics(self, timeout: float = 30) -> dict[str, float]:
        """Returns the value of each series."""
        text = fetched(self.debug, "/metrics", timeout=timeout)
        return {series: float(value) for series, value in re.findall(r"^(\w.*) (\S+)$", text, re.MULTILINE)}

    def is_leader(self) -> bool:
        return "\nroadstead_raft_is_leader 1\n" in fetched(self.debug, "/metrics")

    def _accesses(self) -> str:
        assert self._access_log, f"{self.name} has no separate access log"
        return self._access_log.read_text(errors="replace")

    def mark(self) -> int:
        """Returns an offset in the access log after every request that has had its response."""
        self._marks += 1
        # The access log redacts unknown parameters.
        fence = f"/v2/?last=fence-{os.getpid()}-{self._marks}"
        self.get(fence)
        line = re.compile(re.escape(fence) + r".*\n")
        return until("the access log has a request", lambda: line.search(self._accesses()), LOGGED_WITHIN, max_delay=0.01).end()

    def requests(self, since: int = 0, until: int | None = None) -> list[access_log.Request]:
        """Returns the requests of other clients between two marks."""
        requests = map(access_log.parse, self._accesses()[since:until].splitlines())
        return [request for request in requests if request.agent != USER_AGENT]
