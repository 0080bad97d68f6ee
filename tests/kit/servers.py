"""The life of a node, or of another server, across restarts."""

from __future__ import annotations

import contextlib
import signal
import subprocess
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

from kit.processes import Daemon
from kit.waiting import DEADLINE, Failure, until


def tail(text: str) -> str:
    return "\n".join(f"    {line}" for line in text.splitlines()[-20:])


class Server:
    def __init__(self, name: str, log: Path) -> None:
        self.name, self._log = name, log
        self.process: Daemon | None = None
        self.is_paused = self._may_exit = False

    def launch(self, command: Iterable[object], **options: Any) -> None:
        """Starts the process without waiting for it. `options` are those of `Popen`."""
        self.process = Daemon(command, self._log, **options)

    @property
    def is_started(self) -> bool:
        return self.process is not None

    @property
    def has_exited(self) -> bool:
        return self.process is not None and self.process.poll() is not None

    def output(self) -> str:
        """Returns what the process has logged since its last start."""
        return self.process.log() if self.process else ""

    def must_run(self) -> None:
        if (process := self.process) and process.poll() is not None and not self._may_exit:
            raise Failure(f"{self.name} exited with {process.returncode}:\n{tail(process.log())}")

    def wait_until_ready(self, probe: Callable[[], object], seconds: float = DEADLINE, max_delay: float = 1) -> None:
        """Fails at once if the process exits."""

        def is_ready() -> object:
            self.must_run()
            return probe()

        try:
            until(f"{self.name} is ready", is_ready, seconds, max_delay=max_delay)
        except Failure as failure:
            raise failure if self.has_exited else Failure(f"{failure}\n{tail(self.output())}") from None

    @contextlib.contextmanager
    def exiting(self) -> Iterator[None]:
        """Within the block, the process may exit by itself. Afterwards, it counts as stopped."""
        self._may_exit = True
        yield
        self.end()
        self._may_exit = False

    def send_signal(self, number: int) -> None:
        assert self.process, f"{self.name} is not started"
        self.process.send_signal(number)

    def pause(self, is_paused: bool) -> None:
        self.is_paused = is_paused
        self.send_signal(signal.SIGSTOP if is_paused else signal.SIGCONT)

    def end(self, number: int = signal.SIGKILL, seconds: float | None = DEADLINE) -> None:
        """Sends a signal, on which the process must exit. Afterwards, it counts as stopped."""
        if self.process:
            self.process.end(number, seconds)
            self.process, self.is_paused = None, False

    def shut_down(self, seconds: float, number: int = signal.SIGTERM) -> int | None:
        """Sends a signal, and returns the exit status. Kills a process that takes longer, and returns None."""
        assert self.process, f"{self.name} is not started"
        self.send_signal(number)
        with contextlib.suppress(subprocess.TimeoutExpired):
            return self.process.wait(seconds)
        self.send_signal(signal.SIGKILL)
        self.process.wait()
        return None
