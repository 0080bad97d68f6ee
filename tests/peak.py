"""The peak memory of a command."""

import contextlib
import re
import subprocess
import time
from pathlib import Path


def peak_bytes(process: subprocess.Popen) -> int:
    """Waits for a process, which must not block on its output, and returns its peak resident size.

    `ru_maxrss` would include the size of this interpreter, from before `exec`.
    """
    peak = 0
    while process.poll() is None:
        with contextlib.suppress(OSError):
            if found := re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{process.pid}/status").read_text()):
                peak = int(found[1]) << 10
        time.sleep(0.005)
    return peak
