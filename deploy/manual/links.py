"""Checks that the links of a static site lead somewhere, and that it loads nothing from another host."""

import os
import re
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

CSS_URL = re.compile(r"""(?:url\(\s*["']?|@import\s+["'])([^"')]+)""")


class Document(HTMLParser):
    """The anchors of a file, the links that a reader can follow, and the assets that a browser loads."""

    def __init__(self, path: Path) -> None:
        super().__init__()
        self.anchors: set[str] = set()
        self.links: set[str] = set()
        self.assets: set[str] = set()
        if path.suffix in (".html", ".svg"):
            self.feed(path.read_text(encoding="utf-8"))
        elif path.suffix == ".css":
            self.assets.update(CSS_URL.findall(path.read_text(encoding="utf-8")))

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if value and name == "id":
                self.anchors.add(value)
            elif value and name in ("href", "src"):
                (self.links if tag == "a" else self.assets).add(value)


def find_problem(documents: dict[Path, Document], source: Path, reference: str) -> str | None:
    url = urlsplit(reference)
    if url.scheme or url.netloc:
        is_loaded = reference in documents[source].assets and url.scheme != "data"
        return "is loaded from another host" if is_loaded else None
    target = Path(os.path.normpath(source.parent / unquote(url.path))) if url.path else source
    if target not in documents:
        return "is not listed in docs/README.md" if target.suffix == ".html" else "is not in the site"
    if url.fragment and unquote(url.fragment) not in documents[target].anchors:
        return "names no heading"
    return None


def check(site: Path) -> list[str]:
    """Returns one line for each bad reference."""
    documents = {path.relative_to(site): Document(path) for path in sorted(site.rglob("*")) if path.is_file()}
    problems = []
    for source, document in documents.items():
        for reference in sorted(document.links | document.assets):
            if problem := find_problem(documents, source, reference):
                problems.append(f"{source}: {reference} {problem}")
    return problems
