"""Lists that are read page by page, from each node in turn."""

import json
import re
from typing import Any
from urllib.parse import urlencode

from client import Response
from failure import Failure, require
from servers import Site

PAGES_MAX = 1000


def get(site: Site, path: str, authorization: str | None) -> Response:
    response = site.client.request("GET", path, headers={"Authorization": authorization})
    require(response.ok, f"{site.name}: GET {path} returned {response}")
    return response


def items(site: Site, name: str, authorization: str | None, limit: int, **query: str) -> list[dict[str, Any]]:
    """All entries of a list of the JSON API."""
    found = []
    for _ in range(PAGES_MAX):
        page = json.loads(get(site, f"/api/v1/{name}?{urlencode({**query, 'limit': limit})}", authorization).body)
        require(len(page["items"]) <= limit, f"{site.name}: a page of {name} has more than {limit} entries")
        found += page["items"]
        if not page["next"]:
            return found
        query["cursor"] = page["next"]
    raise Failure(f"{site.name}: {name} has more than {PAGES_MAX} pages")


def catalog(site: Site, authorization: str) -> list[str]:
    """The catalog, one name at a time."""
    names, path = [], "/v2/_catalog?n=1"
    for _ in range(PAGES_MAX):
        response = get(site, path, authorization)
        names += json.loads(response.body)["repositories"] or []
        if not (link := re.search(r"(/v2/_catalog[^>]*)>", response.headers.get("link", ""))):
            return names
        path = link[1]
    raise Failure(f"{site.name}: the catalog has more than {PAGES_MAX} pages")


def repository_lists(site: Site, authorization: str, text: str) -> dict[str, list[str]]:
    """The repositories that a user finds in each list. Every name is expected to contain `text`."""
    return {
        "catalog": catalog(site, authorization),
        "repository list": [it["name"] for it in items(site, "repositories", authorization, 1, sort="name")],
        "search": sorted({it["repository"] for it in items(site, "search", authorization, 100, q=text)}),
    }
