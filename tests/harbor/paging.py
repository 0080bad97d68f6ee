"""Harbor's `q`, `sort`, `page` and `page_size` parameters."""

from __future__ import annotations

import urllib.parse
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from messages import Refusal, Request, Response, json_response

DEFAULT_SIZE, MAX_SIZE = 10, 100


def keywords(request: Request) -> dict[str, str]:
    text = urllib.parse.unquote_plus(request.query.get("q", ""))
    terms = [term.partition("=") for term in text.split(",")] if text else []
    if not all(key and value for key, _, value in terms):
        raise Refusal(400, f"invalid query string: {text}")
    return {key: value for key, _, value in terms}


def matches(value: Any, pattern: str) -> bool:
    """Supports `v`, `~part`, `{one other}` and `[min~max]`."""
    if pattern.startswith("~"):
        return pattern[1:].lower() in str(value).lower()
    if pattern.startswith("{"):
        return str(value) in (it.strip("\"'") for it in pattern[1:-1].split())
    if pattern.startswith("["):
        low, _, high = (it.strip("\"' ") for it in pattern[1:-1].partition("~"))
        return (not low or type(value)(low) <= value) and (not high or value <= type(value)(high))
    return str(value) == pattern


def number(request: Request, name: str, default: int) -> int:
    try:
        return int(request.query.get(name, default))
    except ValueError:
        raise Refusal(422, f"{name} in query must be an integer") from None


def page[Row](
    request: Request,
    rows: Iterable[Row],
    render: Callable[[Row], Any],
    columns: Mapping[str, Callable[[Row], Any]] | None = None,
    default_sort: str = "",
    is_shown: Callable[[Row], bool] = lambda _: True,
    counts_hidden: bool = True,
) -> Response:
    """Filters, sorts and slices. As in Harbor, a key that is not among `columns` is ignored.

    `is_shown` applies after the slice. From Harbor 2.5.1, it also applies to the stated length.
    """
    columns = columns or {}
    current, size = number(request, "page", 1), number(request, "page_size", DEFAULT_SIZE)
    if size > MAX_SIZE:
        raise Refusal(422, f"page_size in query should be less than or equal to {MAX_SIZE}")
    selected = list(rows)
    for key, pattern in keywords(request).items():
        if key in columns:
            selected = [row for row in selected if matches(columns[key](row), pattern)]
    order = [key for key in request.query.get("sort", "").split(",") if key.lstrip("-") in columns]
    for key in reversed(order or default_sort.split()):
        selected.sort(key=columns[key.lstrip("-")], reverse=key.startswith("-"))

    headers = {"X-Total-Count": str(sum(counts_hidden or is_shown(row) for row in selected))}
    if size > 0:
        start = max(current - 1, 0) * size
        links = [link(request, current - 1, size, "prev")] if 0 < start < len(selected) else []
        links += [link(request, current + 1, size, "next")] if current * size < len(selected) else []
        if links:
            headers["Link"] = " , ".join(links)
        selected = selected[start : start + size]
    return json_response([render(row) for row in selected if is_shown(row)], headers)


def link(request: Request, target: int, size: int, relation: str) -> str:
    # Harbor does not escape the query of a link.
    query = sorted({**request.query, "page": target, "page_size": size}.items())
    return f'<{request.path}?{"&".join(f"{key}={value}" for key, value in query)}>; rel="{relation}"'
