"""Checks a value against the types in Harbor's OpenAPI description."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from artifacts import Json

DESCRIPTION = json.loads(Path(__file__).with_name("openapi.json").read_text())
TYPES = {"object": dict, "array": list, "string": str, "integer": int, "boolean": bool}
DATE_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z")


def violations(value: Any, schema: Json, path: str = "$") -> Iterator[str]:
    """Is stricter than JSON Schema: a field that the description lacks is a violation."""
    if "$ref" in schema:
        schema = DESCRIPTION["definitions"][schema["$ref"].rpartition("/")[2]]
    kind = schema.get("type", "object" if "properties" in schema else None)
    fields, other = schema.get("properties"), schema.get("additionalProperties")
    # Go encodes an empty list as null, and a bare object type holds any value.
    if kind is None or (kind == "array" and value is None) or (kind == "object" and not fields and not other):
        return
    if type(value) is not TYPES[kind] or value not in schema.get("enum", [value]):
        yield f"{path} is {value!r}, not a valid {kind}"
    elif schema.get("format") == "date-time" and not DATE_TIME.fullmatch(value):
        yield f"{path} is {value!r}, not a time"
    elif kind == "array":
        for position, item in enumerate(value):
            yield from violations(item, schema["items"], f"{path}[{position}]")
    elif kind == "object":
        fields = fields or {}
        present = [name for name, field in fields.items() if field.get("x-omitempty") is False]
        yield from (
            f"{path}.{name} is missing" for name in [*schema.get("required", []), *present] if name not in value
        )
        for name, item in value.items():
            if field := fields.get(name, other):
                yield from violations(item, {} if field is True else field, f"{path}.{name}")
            elif name not in fields:
                yield f"{path}.{name} is not in the description"
