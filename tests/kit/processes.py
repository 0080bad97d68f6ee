"""The binary under test, commands and background processes."""

from __future__ import annotations

import os
import signal
import subprocess
from collections.abc import Container, Iterable
from pathlib import Path
from typing import Any

import gotools
from kit.waiting import DEADLINE, Failure

TARGET = os.environ.get("CARGO_TARGET_DIR") or gotools.cache() / "target"
BINARY = Path(os.environ.get("ROADSTEAD") or Path(TARGET, "debug/roadstead")).absolute()


class Result(subprocess.CompletedProcess[str]):
    @property
    def output(self) -> str:
        return (self.stdout + self.stderr).strip()

    def __str__(self) -> str:
        return f"`{' '.join(self.args)}` exited with {self.returncode}: {self.output}"


def execute(
    *command: object,
    statuses: Container[int] | None = (0,),
    stdin: str = "",
    timeout: float | None = DEADLINE,
    **options: Any,
) -> Result:
    """Runs a command, which must exit with one of `statuses` unless that is None. `options` are those of `Popen`."""
    words = [str(word) for word in command]
    done = subprocess.run(words, input=stdin, capture_output=True, text=True, timeout=timeout, **options)
    result = Result(words, done.returncode, done.stdout, done.stderr)
    if statuses is not None and result.returncode not in statuses:
        raise Failure(result)
    return result


class Daemon(subprocess.Popen[bytes]):
    """A background process that appends its output to a file."""

    def __init__(self, command: Iterable[object], log: Path, **options: Any) -> None:
        self._log = log
        words = [str(word) for word in command]
        with open(log, "ab") as file:
            self._log_start = file.tell()
            options.setdefault("stdout", file)
            super().__init__(words, stdin=subprocess.DEVNULL, stderr=file, **options)

    def log(self) -> str:
        """Returns what this process has logged."""
        return self._log.read_bytes()[self._log_start :].decode(errors="replace")

    def end(self, number: int = signal.SIGKILL, seconds: float | None = DEADLINE) -> int:
        """Sends a signal, and returns the exit status."""
        self.send_signal(number)
        try:
            return self.wait(seconds)
        except subprocess.TimeoutExpired:
            raise Failure(f"the process did not exit within {seconds} s; see {self._log}") from None
