"""The life of a node, or of another server, across restarts."""

import contextlib
import os
import signal
import subprocess
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Self

from kit.client import Client
from kit.ports import free_address
from kit.processes import Daemon
from kit.waiting import DEADLINE, Failure, until


def tail(text: str) -> str:
    return "\n".join(f"    {line}" for line in text.splitlines()[-20:])


class Server(Client):
    """Runs in the directory `home`, from `start` to `close` or within a `with` block."""

    ready_path = "/readyz"
    # In seconds: the deadline and the longest delay of the wait for readiness, and the deadline of a shutdown.
    ready_timeout: float = 60
    max_delay: float = 0.05
    stop_timeout: float = 60
    # In its own session, the process does not receive Ctrl-C, so the suite can stop it in order.
    has_own_session = True
    # The environment of the process, apart from `variables`.
    inherited: Mapping[str, str] = os.environ

    def __init__(
        self, name: str, home: Path, command: Iterable[object] = (), address: str = "", log: Path | None = None
    ) -> None:
        super().__init__(address or free_address())
        home.mkdir(parents=True, exist_ok=True)
        self.name, self.home, self.command, self._log = name, home, list(command), log or home / "log"
        self.variables: dict[str, str] = {}
        self.process: Daemon | None = None
        self.is_paused = self._may_exit = False

    def launch(self, command: Iterable[object], variables: Mapping[str, str] | None = None, **options: Any) -> None:
        """`options` are those of `Popen`."""
        environment = {**self.inherited, **self.variables, **(variables or {})}
        options.update(env=environment, cwd=self.home, start_new_session=self.has_own_session)
        self.process = Daemon(command, self._log, **options)

    def serve(self) -> None:
        """Starts the process without waiting for it."""
        self.launch(self.command)

    def start(self, cleanup: Callable[..., object] | None = None) -> Self:
        """Starts the process and waits until it is ready. `cleanup` registers the function that stops it."""
        self.serve()
        try:
            self.wait_until_ready()
        except BaseException:
            self.end()
            raise
        if cleanup:
            cleanup(self.close)
        return self

    def close(self) -> None:
        if self.is_started:
            self.shut_down()

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *_: object) -> None:
        self.close()

    def is_ready(self) -> bool:
        return self.responds(self.ready_path)

    def is_leader(self) -> bool:
        """Whether the server leads its cluster. Raises one of `UNAVAILABLE` if it does not respond."""
        return False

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

    def wait_until_ready(self, probe: Callable[[], object] | None = None) -> None:
        """`probe` replaces `is_ready`. Fails immediately if the process exits."""

        def is_ready() -> object:
            self.must_run()
            return (probe or self.is_ready)()

        try:
            until(f"{self.name} is ready", is_ready, self.ready_timeout, max_delay=self.max_delay)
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

    def shut_down(self, number: int = signal.SIGTERM) -> int | None:
        """Sends a signal, and returns the exit status. Kills the process after `stop_timeout`, and returns None."""
        assert self.process, f"{self.name} is not started"
        self.send_signal(number)
        with contextlib.suppress(subprocess.TimeoutExpired):
            return self.process.wait(self.stop_timeout)
        self.send_signal(signal.SIGKILL)
        self.process.wait()
        return None
