"""Several servers that form a cluster. Joining and the list of members require Roadstead nodes."""

import contextlib
import signal
from collections.abc import Iterable
from typing import Any, Final

from kit.client import UNAVAILABLE
from kit.nodes import Node
from kit.servers import Server
from kit.waiting import until


class Cluster[Member: Server]:
    # The longest delay in seconds between two searches for the leader.
    max_delay: float = 0.02

    def __init__(self, name: str, nodes: Iterable[Member]) -> None:
        self.name = name
        self.nodes: Final = tuple(nodes)

    def join(self: Cluster[Node], **settings: object) -> None:
        """Configures the nodes as members, and adds `settings` to their `cluster` sections."""
        for node in self.nodes:
            node.use_datadir()
            node.cluster.update(listen=node.peer, members=[member.peer for member in self.nodes], **settings)

    def running(self) -> list[Member]:
        return [node for node in self.nodes if node.is_started and not node.is_paused]

    def start(self) -> None:
        """Starts the nodes that are stopped, and waits until all are ready."""
        for node in self.nodes:
            if not node.is_started:
                node.serve()
        for node in self.nodes:
            node.wait_until_ready()

    def form(self: Cluster[Node]) -> None:
        """Starts the nodes, and waits until all of them vote."""
        self.start()
        if (size := len(self.nodes)) > 1:
            until(f"{self.name} has all voters", lambda: sum(it["is_voter"] for it in self.status()["members"]) == size)

    def restart(self) -> None:
        """Restarts the nodes one at a time."""
        for node in self.nodes:
            node.end(signal.SIGTERM)
            self.start()

    def stop(self, number: int = signal.SIGTERM) -> None:
        """Ends the nodes one at a time."""
        for node in self.nodes:
            node.end(number)

    def status(self: Cluster[Node]) -> Any:
        return self.running()[0].json("cluster", "status")

    def leader(self) -> Member:
        """Waits until a node leads. Skips nodes that do not respond, but fails if one has exited by itself."""

        def find() -> Member | None:
            for node in self.running():
                node.must_run()
                with contextlib.suppress(*UNAVAILABLE):
                    if node.is_leader():
                        return node
            return None

        return until(f"{self.name} has a leader", find, max_delay=self.max_delay)
