"""The site that `make manual` builds, and the messages that the manual quotes."""

import re
import runpy
import unittest

from harness import DEPLOY, REPOSITORY, directory, run

DOCS = REPOSITORY / "docs"
check_links = runpy.run_path(DEPLOY / "manual/links.py")["check"]


class Manual(unittest.TestCase):
    def test_site_builds_and_navigation_has_every_page(self):
        output = directory()
        run(DEPLOY / "manual/build.py", output)
        listed = set(re.findall(r'href="([^"]+)\.html"', (output / "manual/toc.html").read_text()))
        pages = {str(page.relative_to(DOCS).with_suffix("")) for page in DOCS.rglob("*.md")}
        self.assertEqual(pages - listed, {"README"})

    def test_bad_references_are_detected(self):
        for name, good, bad in [
            ("a.html", '<a href="b.html">', '<a href="c.html">'),
            ("a.html", '<a href="b.html#top">', '<a href="b.html#end">'),
            ("a.html", '<a id="top" href="#top">', '<a href="#top">'),
            ("a.html", '<a href="./b.html">', '<a href="/b.html">'),
            ("a.html", '<a href="https://example.com/">', '<img src="https://example.com/a.png">'),
            ("a.html", '<link href="b.html">', '<link href="//example.com/a.css">'),
            ("a.css", "a { mask: url('data:,') }", "a { mask: url(https://example.com/a.svg) }"),
        ]:
            site = directory()
            (site / "b.html").write_text('<h1 id="top">')
            for text, problems in ((good, 0), (bad, 1)):
                (site / name).write_text(text)
                self.assertEqual(len(check_links(site)), problems, text)

    def test_troubleshooting_quotes_messages_of_the_source(self):
        files = (REPOSITORY / "node").rglob("*.rs")
        source = "".join(file.read_text() for file in files if "tests" not in str(file.relative_to(REPOSITORY)))
        # Join continued string literals, and drop comments.
        source = re.sub(r"\\\n\s*|\n *//.*", "", source)
        # The messages before this heading come from other programs.
        _, page = (DOCS / "troubleshooting.md").read_text().split("\n## Login and access\n")
        messages = re.findall(r"^### `(.*)`$", page, re.M)
        self.assertTrue(messages)
        for message in messages:
            pattern = '[^"\n]+'.join(map(re.escape, message.strip("…").split("…")))
            self.assertTrue(re.search(pattern, source), f"docs/troubleshooting.md quotes an unknown message: {message}")
