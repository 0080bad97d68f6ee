"""Updates the figures of docs/benchmarks.md, whose text and choice of rows are edited directly."""

import re
from pathlib import Path

from chart import chart
from report import Report, commit

COMMIT = re.compile(r"(?<=Measured at commit )\w+( \(with changes\))?")


def updated_section(section: str, figures: dict[str, dict[str, str]], measured_at: str) -> str:
    """Replaces each row that `figures` has, by the first cell of the row and the headings of its table."""
    lines: list[str] = []
    headings: list[str] = []
    for line in section.split("\n"):
        name, *cells = (cell.strip() for cell in line.strip("|").split("|"))
        if name == "Measurement":
            headings = cells
        is_measured = line.startswith("|") and name in figures
        lines.append(f"| {' | '.join([name, *(figures[name].get(it, '') for it in headings)])} |" if is_measured else line)
    updated = "\n".join(lines)
    return section if updated == section else COMMIT.sub(measured_at, updated)


def update(path: Path, report: Report) -> None:
    """Writes the rows of the report that the page has, and redraws its chart."""
    (_, *headings), *rows = report.measured()
    figures = {name: dict(zip(headings, cells, strict=False)) for name, *cells in rows}
    sections = re.split(r"(?m)^(?=## )", path.read_text())
    text = "".join(updated_section(section, figures, commit()) for section in sections)
    path.write_text(text)
    path.with_suffix(".svg").write_text(chart(text))
