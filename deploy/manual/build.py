#!/usr/bin/env python3
"""Builds the manual as a static site with mdBook, and checks its links.

The pages are written for GitHub, and some link to files outside docs/. mdBook reads only one
directory, so this copies every file that is reachable from the index, and adjusts the links.
"""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

sys.dont_write_bytecode = True
import links

HERE = Path(__file__).resolve().parent
REPOSITORY = HERE.parent.parent
DOCS = REPOSITORY / "docs"
INDEX = DOCS / "README.md"

LINK = re.compile(r"\[([^\]]+)\]\(([^)]+)\)")
# Code is matched first, so that an example of a link stays as it is.
CODE_OR_LINK_PATH = re.compile(r"(?P<ticks>`+).*?(?P=ticks)|(?<=\]\()(?P<path>[^\s:#)]+)(?=[#)])", re.S)


def site_path(source: Path) -> Path:
    """Returns where a file of the repository is stored in the book."""
    path = source.relative_to(DOCS) if source.is_relative_to(DOCS) else "project" / source.relative_to(REPOSITORY)
    return path.with_name("index.md") if path.name == "README.md" else path


def relink(page: Path) -> tuple[str, list[Path]]:
    """Returns the text of a page with the book's paths in its links, and the files that it links to."""
    targets = []

    def replace(match: re.Match[str]) -> str:
        if not match["path"]:
            return match[0]
        target = (page.parent / match["path"]).resolve()
        if not target.is_file() or not target.is_relative_to(REPOSITORY):
            sys.exit(f"manual: {page.relative_to(REPOSITORY)}: {match['path']} is not a file of the repository")
        targets.append(target)
        return os.path.relpath(site_path(target), site_path(page).parent)

    return CODE_OR_LINK_PATH.sub(replace, page.read_text(encoding="utf-8")), targets


def write(path: Path, content: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)


def copy_pages(book: Path) -> None:
    pending = [INDEX]
    while pending:
        source = pending.pop()
        destination = book / site_path(source)
        if destination.exists():
            continue
        if source.suffix == ".md":
            text, targets = relink(source)
            write(destination, text.encode())
            pending += targets
        else:
            write(destination, source.read_bytes())


def write_topic(book: Path, name: str, pages: list[tuple[str, str]]) -> str:
    """Writes the page that a group of the navigation opens, and returns its path."""
    topic = f"topics/{'-'.join(re.findall('[a-z0-9]+', name.lower()))}.md"
    items = "".join(f"- [{title}](../{path})\n" for title, path in pages)
    write(book / topic, f"# {name}\n\n{items}".encode())
    return topic


def write_navigation(book: Path) -> None:
    """Derives SUMMARY.md from the tables of the index, so that there is only one list of pages.

    A row that starts with a link is one page. Any other row is a group of the pages that it links to.
    """
    summary = ["# Summary", "", "[Overview](index.md)"]
    for line in (book / "index.md").read_text(encoding="utf-8").splitlines():
        pages = [(title[0].upper() + title[1:], path) for title, path in LINK.findall(line)]
        entries = [f"- [{title}]({path})" for title, path in pages]
        if line.startswith("## "):
            summary += ["", line[1:], ""]
        elif line.startswith("| ["):
            summary.append(entries[0])
        elif line.startswith("|") and pages:
            name = line.split("|")[1].strip()
            summary.append(f"- [{name}]({write_topic(book, name, pages)})")
            summary += [f"  {entry}" for entry in entries]
    write(book / "SUMMARY.md", "\n".join(summary).encode())


def find_mdbook() -> Path:
    """Returns the prebuilt mdBook, or else the one that deploy/setup has compiled."""
    prebuilt = subprocess.run([HERE.parent / "tool", "--cached", "mdbook"], stdout=subprocess.PIPE, text=True)
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    program = Path(prebuilt.stdout.strip() or cache / "roadstead/tools") / "bin/mdbook"
    if not program.exists():
        sys.exit("manual: mdBook is not installed; run `deploy/setup manual`")
    return program


def render(root: Path, site: Path) -> None:
    for name in ("book.toml", "manual.css"):
        shutil.copy(HERE / name, root)
    # This replaces mdBook's fonts. Every page links to the file, and mdBook omits an empty one.
    write(root / "theme/fonts/fonts.css", b"/* manual.css selects the fonts of the system. */\n")
    environment = {**os.environ, "MDBOOK_LOG": "warn"}
    result = subprocess.run([find_mdbook(), "build", root, "--dest-dir", site],
                            env=environment, stderr=subprocess.PIPE, text=True)
    # A warning can mean lost text, such as a <placeholder> that was read as HTML.
    if result.returncode != 0 or result.stderr:
        sys.exit(f"manual: mdBook reported a problem:\n{result.stderr}")


def main() -> None:
    parser = argparse.ArgumentParser(description="Build the manual as a static site, and check its links.")
    parser.add_argument("directory", type=Path, help="directory in which to create or replace manual/")
    site = parser.parse_args().directory.resolve() / "manual"
    if site == HERE:
        parser.error("the site would replace its own sources; choose another directory")
    with tempfile.TemporaryDirectory() as scratch:
        root = Path(scratch)
        copy_pages(root / "src")
        write_navigation(root / "src")
        render(root, site)
    if problems := links.check(site):
        sys.exit("\n".join(f"manual: {problem}" for problem in problems))
    print(f"built {site}/index.html")


if __name__ == "__main__":
    main()
