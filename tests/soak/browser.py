"""Enough of a browser to sign in to the web UI and submit its forms."""

import html
import re
import urllib.parse

from failure import require


class Browser:
    def __init__(self, client):
        self._client = client
        self._cookies = {}

    @property
    def cookie(self):
        return "; ".join(f"{name}={value}" for name, value in self._cookies.items() if value)

    def send(self, method, path, body=None, allow=()):
        headers = {"Authorization": None, "Cookie": self.cookie, "Content-Type": "application/x-www-form-urlencoded"}
        response = self._client.request(method, path, body, headers)
        is_expected = 200 <= response.status < 400 or response.status in allow
        require(is_expected, f"{self._client.name}: {method} {path} returned {response}")
        self._cookies.update(cookie.partition(";")[0].split("=", 1) for cookie in response.cookies)
        return response

    def submit(self, path, allow=(), **fields):
        csrf = attribute(self.send("GET", "/ui/login"), 'name="csrf" value')
        return self.send("POST", path, urllib.parse.urlencode({**fields, "csrf": csrf}), allow)


def attribute(response, name):
    match = re.search(f'{name}="([^"]*)"', response.body.decode())
    require(match, f"the page has no {name}")
    return html.unescape(match[1])
