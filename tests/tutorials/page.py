"""Reads a tutorial and runs its code blocks.

An `sh` block holds commands. A `text` block holds lines that the preceding commands must print, in
that order. In it, `...` matches any text, and the amount of white space does not matter.
"""

import os
import re
import subprocess
import sys
import time
from dataclasses import dataclass

from harness import directory
from kit.waiting import wait_for

BLOCK_SECONDS = 1200


@dataclass
class Block:
    section: str
    commands: str
    promised: str = ""


def parse(markdown):
    """Returns the command blocks. Fails on any other form of code block, which nothing would test."""
    blocks, section, lines = [], "", iter(markdown.splitlines())
    for line in lines:
        if line.startswith("#"):
            section = line.lstrip("# ")
        elif line in ("```sh", "```text"):
            content = "\n".join(iter(lines.__next__, "```"))
            if line == "```sh":
                blocks.append(Block(section, content))
            else:
                assert blocks and blocks[-1].section == section and not blocks[-1].promised, f"output without commands: {content}"
                blocks[-1].promised = content
        else:
            assert not re.match(r"    |\t|.*(```|~~~|<pre)", line), f"unknown code block: {line}"
    return blocks


def check_output(promised, output):
    remaining = (" ".join(line.split()) for line in output.splitlines())
    for line in promised.splitlines():
        pattern = ".*".join(map(re.escape, " ".join(line.split()).split("...")))
        assert any(re.fullmatch(pattern, printed) for printed in remaining), f"the output lacks `{line}`:\n{output}"


class Shell:
    """One Bash session, which keeps its variables and directory from block to block.

    `command` starts Bash, which must see `files` under the same path.
    """

    def __init__(self, cleanup, files, *command):
        self.files = files
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, text=True)
        cleanup(self.close)
        # Without this, only the last command of a block could fail it.
        self.send(f"set -o pipefail; trap 'echo \"$BASH_COMMAND\" >>{files}/failed' ERR")

    def send(self, line):
        print(line, file=self.process.stdin, flush=True)

    def run(self, commands):
        """Returns the output, and the commands that failed."""
        script, output, failed, done = (self.files / name for name in ("script", "output", "failed", "done"))
        for file in (output, failed, done):
            file.unlink(missing_ok=True)
        script.write_text(f"{commands}\n:\n")
        self.send(f"source {script} </dev/null >{output} 2>&1; touch {done}")
        try:
            wait_for("the commands", lambda: done.exists() or self.process.poll() is not None, BLOCK_SECONDS)
            assert done.exists(), "the shell exited"
        except AssertionError as error:
            raise AssertionError(f"{error}\n{commands}\n{output.read_text()[-4000:]}") from None
        return output.read_text(), failed.read_text().splitlines() if failed.exists() else []

    def output(self, commands):
        output, failed = self.run(commands)
        assert not failed, f"{failed} failed:\n{output}"
        return output.strip()

    def close(self):
        self.process.stdin.close()
        self.process.kill()
        self.process.wait()


def shared_files():
    """Returns a directory for a `Shell` of any user."""
    files = directory()
    files.chmod(0o777)
    return files


class Page:
    """A tutorial, followed from top to bottom.

    `not_run` maps the exact text of a block to the reason for not running it. `failing` lists the
    commands that the page shows to fail: each must fail exactly once, and no other may.
    """

    def __init__(self, path, shell, not_run=None, failing=()):
        self.name, self.shell = path.name, shell
        self.blocks = parse(path.read_text())
        self.not_run, self.failing = dict(not_run or {}), list(failing)

    def follow_through(self, section):
        """Runs the remaining blocks up to the end of `section`. Returns the output of the last."""
        last = max(index for index, block in enumerate(self.blocks) if block.section == section)
        return [self._run(self.blocks.pop(0)) for _ in range(last + 1)][-1]

    def finish(self):
        while self.blocks:
            self._run(self.blocks.pop(0))
        assert not self.not_run, f"{self.name} has no such blocks: {list(self.not_run)}"
        assert not self.failing, f"these commands did not fail: {self.failing}"

    def _run(self, block):
        where = f"{self.name}: {block.section}"
        if reason := self.not_run.pop(block.commands, None):
            print(f"\n{where}: NOT RUN: `{block.commands}`: {reason}", end="", file=sys.stderr)
            return ""
        began = time.monotonic()
        output, failed = self.shell.run(block.commands)
        print(f"\n{where}: {time.monotonic() - began:.1f} s ", end="", file=sys.stderr, flush=True)
        if os.environ.get("TRANSCRIPT"):
            print(f"\n{output}", end="", file=sys.stderr)
        for command in failed:
            assert command in self.failing, f"{where}: `{command}` failed:\n{output}"
            self.failing.remove(command)
        check_output(block.promised, output)
        return output
