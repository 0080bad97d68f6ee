"""What all tests of pages share."""

import os
import unittest
from pathlib import Path

from chromium import ENTER, TAB, until
from showcase import PASSWORD, USER

OVERFLOWING = "[...document.querySelectorAll('html, .card, .tabs')].filter(e => e.scrollWidth > e.clientWidth).length"
COVERED_NAMES = """[...document.querySelectorAll('tr:has(.name):has(.actions)')].filter(row => {
    const [name, actions] = ['.name', '.actions'].map(it => row.querySelector(it).getBoundingClientRect());
    return name.right > actions.left + 1 && name.bottom > actions.top + 1 && name.top < actions.bottom;
}).length"""


class PageTest(unittest.TestCase):
    """A subclass sets `browser`."""

    def setUp(self):
        self.browser.devtools("Network.clearBrowserCookies")
        self.browser.emulate(1280, "light")

    def tearDown(self):
        self.assertEqual(self.browser.errors(), [])

    def sign_in(self, root, page="", user=USER):
        self.browser.open(f"{root}login?next={page}")
        self.browser.tab_to("User name")
        self.browser.press(user + TAB + PASSWORD + ENTER)
        self.browser.wait_for("Sign out")

    def check_layout(self, name):
        backgrounds = set()
        for width, scheme in ((390, "light"), (390, "dark"), (800, "light"), (1280, "dark"), (1280, "light")):
            self.browser.emulate(width, scheme)
            if directory := os.environ.get("SCREENSHOTS"):
                os.makedirs(directory, exist_ok=True)
                self.browser.screenshot(Path(directory, f"{name}-{width}-{scheme}.png"))
            self.assertEqual(self.browser.evaluate(OVERFLOWING), 0, f"horizontal scrolling at {width} pixels")
            self.assertEqual(self.browser.evaluate(COVERED_NAMES), 0, f"buttons cover a name at {width} pixels")
            backgrounds.add(self.browser.evaluate("getComputedStyle(document.body).backgroundColor"))
        self.assertEqual(len(backgrounds), 2)

    def fill(self, **fields):
        """Types into the fields with these labels. In a list, that selects the option."""
        for label, text in fields.items():
            self.browser.tab_to(label.replace("_", " "), "input, select, textarea")
            self.browser.press(text.replace("\n", ENTER))

    def submit(self, label, expected):
        """Like `activate`, for a page that may already show the expected text."""
        self.browser.evaluate("window.isOld = true")
        self.browser.tab_to(label)
        self.browser.press(ENTER)
        until("the next page", lambda: not self.browser.evaluate("window.isOld"))
        self.browser.wait_for(expected)

    def expect_refusal(self, status):
        self.assertRegex("".join(self.browser.errors()), f"status of {status}")

    def confirm(self, name, expected):
        self.browser.tab_to("Type the name to confirm")
        self.browser.press(name + ENTER)
        self.browser.wait_for(expected)
