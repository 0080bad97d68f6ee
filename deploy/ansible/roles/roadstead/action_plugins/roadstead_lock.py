"""Keeps other runs off a host for as long as this `ansible-playbook` process lives.

No task runs after a failure or a kill, so a background process renews the lock and releases it.
If that process dies too, or loses its connection, the lock expires.
"""

from __future__ import annotations

import contextlib
import os
import shlex
import time
from typing import Any

from ansible.plugins.action import ActionBase  # type: ignore[import-not-found]

RENEWAL_SECONDS = 10
EXPIRY_SECONDS = 45
# The lock of a run that has just ended may not be released yet.
ATTEMPTS = 4

# Prints the owner, and replaces it with $2 if it is $1. An expired lock can also be taken as a free one.
SWAP = f"""
set -e
file=/run/roadstead-ansible.lock
umask 077
exec 9>>$file
flock 9
owner=$(cat $file)
[ "$owner" = "$1" ] || [ -n "$(find $file -newermt '{EXPIRY_SECONDS} seconds ago')" ] || owner=
[ "$owner" != "$1" ] || printf %s "$2" >$file
echo "owner=$owner"
"""


def is_alive(process: int) -> bool:
    try:
        os.kill(process, 0)
    except OSError:
        return False
    # In a container, nobody may collect a process that has ended.
    with contextlib.suppress(OSError), open(f"/proc/{process}/status") as status:
        return "(zombie)" not in status.read()
    return True


class ActionModule(ActionBase):  # type: ignore[misc]
    """Takes the lock for `owner`. With `held`, it only checks that no other run has had it since."""

    def run(self, tmp: None = None, task_vars: dict[str, Any] | None = None) -> dict[str, Any]:
        owner = str(self._task.args["owner"])
        if self._task.args.get("held"):
            is_lost = self.swap(owner, owner) != owner
            return {"failed": is_lost, "msg": "Another run took this host while this one was interrupted. Run it again." * is_lost}
        for _ in range(ATTEMPTS):
            previous = self.swap("", owner)
            if not previous:
                self.hold(owner)
            if previous in ("", owner):
                return {}
            time.sleep(1)
        return {"failed": True, "msg": f"Another run is in progress: {previous}. Wait until it has ended."}

    def swap(self, expected: str, new: str) -> str:
        result = self._low_level_execute_command(shlex.join(["sh", "-c", SWAP, "sh", expected, new]))
        if result["rc"] != 0:
            raise OSError(f"cannot lock the host: {result['stdout']}{result['stderr']}")
        # A login script or sudo may have printed something first.
        return str(result["stdout"]).rpartition("owner=")[2].strip()

    def hold(self, owner: str) -> None:
        playbook = os.getppid()
        if os.fork():
            return
        try:
            os.setsid()
            # Whoever reads the playbook's output must not wait for this process.
            os.closerange(0, 1024)
            for _ in range(3):
                os.open(os.devnull, os.O_RDWR)
            renewed = time.monotonic()
            while is_alive(playbook):
                time.sleep(0.2)
                if time.monotonic() > renewed + RENEWAL_SECONDS:
                    with contextlib.suppress(Exception):
                        self.swap(owner, owner)
                    renewed = time.monotonic()
            self.swap(owner, "")
        finally:
            os._exit(0)
