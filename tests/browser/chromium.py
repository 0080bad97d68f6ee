"""Drives headless Chromium through ChromeDriver's WebDriver endpoint."""

import base64
import contextlib
import http.client
import json
import os
import shutil
import subprocess

from kit import waiting
from kit.ports import free_port

TAB, ENTER, SPACE = "\ue004", "\ue007", " "
TIMEOUT = 60
FLAGS = [
    "--headless",
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--hide-scrollbars",
    # Even without a window, Chromium would render its own toolbar and address bar in another process.
    "--disable-features=InitialWebUI,PreloadTopChromeWebUI,WebUIOmniboxAimPopup,WebUIOmniboxPopup,WebUIReloadButton",
    # The rest keeps Chromium off the network.
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-proxy-server",
    "--host-resolver-rules=MAP registry.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
]


class DriverError(Exception):
    """A WebDriver command failed, as it may while a page loads."""


def until(what, condition):
    waiting.until(what, condition, TIMEOUT, ignoring=(ConnectionError, DriverError), max_delay=0.05)


class Chromium:
    def __init__(self, stack):
        self.port, self.session = free_port(), ""
        driver = subprocess.Popen(["chromedriver", f"--port={self.port}", "--silent"])
        stack.enter_context(driver)
        stack.callback(driver.terminate)
        until("ChromeDriver", lambda: self.call("/status", method="GET"))
        flags = FLAGS + (["--no-sandbox"] if os.geteuid() == 0 else [])
        binary = shutil.which("chromium") or shutil.which("chromium-browser")
        options = {"goog:chromeOptions": {"binary": binary, "args": flags}, "goog:loggingPrefs": {"browser": "ALL"}}
        self.session = "/session/" + self.call("/session", capabilities={"alwaysMatch": options})["sessionId"]
        stack.callback(self.call, "", method="DELETE")
        # Tabbing past the last control would otherwise take the focus out of the page for good.
        self.devtools("Emulation.setFocusEmulationEnabled", enabled=True)

    def call(self, path, method="POST", **body):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=2 * TIMEOUT)) as connection:
            connection.request(method, self.session + path, json.dumps(body) if method == "POST" else None)
            response = connection.getresponse()
            value = json.load(response)["value"]
        if response.status != 200:
            raise DriverError(value["message"])
        return value

    def devtools(self, command, **parameters):
        return self.call("/goog/cdp/execute", cmd=command, params=parameters)

    def evaluate(self, expression):
        return self.call("/execute/sync", script=f"return {expression}", args=[])

    def open(self, url):
        self.call("/url", url=url)

    def text(self):
        return self.evaluate("document.body.innerText")

    def wait_for(self, text):
        until(repr(text), lambda: text in self.text() and self.evaluate("document.readyState") == "complete")

    def press(self, keys):
        actions = [{"type": kind, "value": key} for key in keys for kind in ("keyDown", "keyUp")]
        self.call("/actions", actions=[{"type": "key", "id": "keyboard", "actions": actions}])

    def tab_to(self, label, selector="*"):
        """Moves the focus with the Tab key until it is visibly on the control with this label."""
        focused = "(e => e.ariaLabel || e.labels?.[0]?.firstChild.data || e.innerText)(document.activeElement).trim()"
        for _ in range(80):
            if self.evaluate(focused) == label and self.evaluate(f"document.activeElement.matches({selector!r})"):
                assert self.evaluate("getComputedStyle(document.activeElement).outlineStyle") != "none", label
                return
            self.press(TAB)
        raise AssertionError(f"the keyboard does not reach {label!r} in:\n{self.text()}")

    def activate(self, label, expected):
        self.tab_to(label)
        self.press(ENTER)
        self.wait_for(expected)

    def emulate(self, width, scheme):
        self.devtools("Emulation.setDeviceMetricsOverride", width=width, height=800, deviceScaleFactor=1, mobile=False)
        self.devtools("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def screenshot(self, path):
        path.write_bytes(base64.b64decode(self.devtools("Page.captureScreenshot", captureBeyondViewport=True)["data"]))

    def errors(self):
        """Script errors, failed requests and CSP violations since the last call."""
        return [entry["message"] for entry in self.call("/se/log", type="browser") if entry["level"] == "SEVERE"]
