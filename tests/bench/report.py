"""What was measured, as tables."""

import os
import platform
import subprocess
from dataclasses import dataclass
from pathlib import Path

from chart import NAMES


@dataclass
class Target:
    what: str
    value: float
    bound: float
    at_least: bool

    def met(self):
        return self.value >= self.bound if self.at_least else self.value <= self.bound

    def cells(self):
        wanted = f"at {'least' if self.at_least else 'most'} {self.bound:g}"
        return [self.what, number(self.value), wanted, "pass" if self.met() else "MISS"]


def number(value):
    return f"{value:.0f}" if value >= 100 else f"{value:.1f}" if value >= 10 else f"{value:.2f}"


class Report:
    """Rows of what was measured, and targets with what they came to."""

    def __init__(self, folder):
        self.folder = folder
        self.machine = machine(folder)
        # The part that is running.
        self.part = None
        # The headings of the columns, by the keys of a row's values.
        self.columns = dict(NAMES)
        self.rows = []
        self.targets = []
        self.lacking = []

    def row(self, what, values, form):
        self.rows.append((what, values, form))

    def lacks(self, part):
        self.lacking.append(part)

    def at_least(self, what, value, bound):
        self.targets.append(Target(what, value, bound, True))

    def at_most(self, what, value, bound):
        self.targets.append(Target(what, value, bound, False))

    def row_at_most(self, what, value, form, bound):
        """Records a figure of Roadstead alone, which is both a row and a target."""
        self.row(what, {"roadstead": value}, form)
        self.at_most(what, value, bound)

    def missed(self):
        return [target for target in self.targets if not target.met()]

    def measured(self):
        measured = [server for server in self.columns if any(server in values for _, values, _ in self.rows)]
        rows = [["Measurement", *(self.columns[server] for server in measured), "Other"]]
        for what, values, form in self.rows:
            cells = [form.format(values[server]) if server in values else "" for server in measured]
            other = [f"{name} {form.format(value)}" for name, value in values.items() if name not in self.columns]
            rows.append([what, *cells, ", ".join(other)])
        # The last column is only for values that belong to no server.
        return rows if any(row[-1] for row in rows[1:]) else [row[:-1] for row in rows]

    def judged(self):
        missing = [[f"the part {part}", "nothing", "", "MISS"] for part in self.lacking]
        return [["target", "measured", "wanted", ""], *(target.cells() for target in self.targets), *missing]

    def tables(self):
        return "\n\n".join([self.machine, *(plain(rows) for rows in (self.measured(), self.judged()))])


def commit():
    """The commit that the working tree is at, and whether it differs."""
    tree = Path(__file__).resolve().parent
    asked = ["git", "-C", tree, "describe", "--always", "--abbrev=7", "--dirty= (with changes)", "--exclude=*"]
    ran = subprocess.run(asked, capture_output=True, text=True, check=False)
    return ran.stdout.strip() or "unknown"


def plain(rows):
    widths = [max(len(row[column]) for row in rows) for column in range(len(rows[0]))]
    lines = []
    for row in rows:
        cells = [cell.rjust(width) for cell, width in zip(row[1:], widths[1:])]
        lines.append("  ".join([row[0].ljust(widths[0]), *cells]).rstrip())
    return "\n".join(lines)


def machine(folder):
    """What a reader has to know of the machine, without its name."""
    model = "unknown processor"
    cpuinfo = Path("/proc/cpuinfo").read_text()
    sha = "with" if {"sha_ni", "sha2"} & set(cpuinfo.split()) else "without"
    for line in cpuinfo.splitlines():
        if line.startswith("model name"):
            model = line.partition(":")[2].strip()
            break
    memory = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 1e9
    command = ["df", "--output=fstype", folder]
    kind = subprocess.run(command, capture_output=True, text=True, check=False).stdout.split()[-1]
    load = os.getloadavg()[0]
    return (
        f"{os.cpu_count()} cores ({model}, {sha} SHA instructions), {memory:.0f} GB of memory, Linux {platform.release()}, "
        f"data on {kind}, load {load:.1f} before the run"
    )
