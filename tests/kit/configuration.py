"""The text of a node's configuration file."""

import json
import re
from typing import Any

Sections = dict[str, Any]


def render(sections: Sections, settings: str = "") -> str:
    """Returns JSON, unless there are `settings`: YAML that continues `http`, and adds or replaces other sections."""
    if not settings:
        return json.dumps(sections, indent=2)
    omitted = {"http", *re.findall(r"^(\w+):", settings, re.MULTILINE)}
    lines = [f"{name}: {json.dumps(value)}" for name, value in sections.items() if name not in omitted]
    http = [f"  {name}: {json.dumps(value)}" for name, value in sections["http"].items()]
    return "\n".join([*lines, "http:", *http, settings])


def storage_settings(driver: str) -> str:
    """Returns the `storage` section for the indented lines of a driver, with deletion enabled."""
    return f"storage:\n{driver}\n  delete:\n    enabled: true\n"
