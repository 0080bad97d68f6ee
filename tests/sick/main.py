"""Runs the selected cases on one cluster, which is replaced only when necessary. See tests/sick/run."""

import contextlib
import os
import shutil
import signal
import sys
import tempfile
import time
import traceback
from pathlib import Path

from cases import CASES


class Report:
    """What one case measured and found."""

    def __init__(self, name, home):
        self.name, self.figures, self.problems = name, [], []
        self._file = home / "cases.log"

    def log(self, text):
        """Records an event, and returns its time."""
        with open(self._file, "a") as file:
            print(time.strftime("%H:%M:%S", time.gmtime()), self.name, text, file=file)
        return time.monotonic()

    @contextlib.contextmanager
    def check(self):
        """Records a failure in the block, so that the case continues with its other checks."""
        try:
            yield
        except AssertionError as error:
            self.problems.append(str(error))
        except Exception:
            self.problems.append(traceback.format_exc())


def run_on_one_cluster(pending, home):
    """Takes cases from `pending` and runs them while they can share a cluster. Returns the name of one that fails."""
    setup = CASES[pending[0]].setup
    with contextlib.ExitStack() as stack:
        cluster = setup(stack, home)
        cluster.wait_until_healthy()
        while pending and (case := CASES[pending[0]]).setup is setup:
            report = Report(pending.pop(0), home)
            with report.check():
                case.run(cluster, report)
            print(f"{report.name:40} {'FAILED' if report.problems else 'ok':6} {', '.join(report.figures)}")
            if report.problems:
                print(*(f"    {problem}" for problem in report.problems), sep="\n")
                return report.name
            if case.is_final:
                break
    shutil.rmtree(home)
    return None


def main(filters):
    assert os.getpid() == 1, "use tests/sick/run, which creates the namespaces"
    # The first process of a namespace ignores signals that it does not handle.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    for word in filters:
        if not any(word in name for name in CASES):
            sys.exit(f"sick: no case matches {word}; there are: {' '.join(CASES)}")
    pending = [name for name in CASES if not filters or any(word in name for word in filters)]
    count, failed = len(pending), []
    print(f"sick: {count} cases; `last failure` is the time from the fault to the start of the last failed command")
    while pending:
        home = Path(tempfile.mkdtemp(prefix="roadstead-sick-"))
        try:
            if name := run_on_one_cluster(pending, home):
                failed.append(name)
        finally:
            if home.exists():
                print(f"    logs: {home}")
    if failed:
        print(f'sick: repeat with `make sick ONLY="{" ".join(failed)}"`')
    print(f"{count - len(failed)} passed, {len(failed)} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
