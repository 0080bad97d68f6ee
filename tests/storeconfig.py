"""The storage configuration for the store that tests/stores/run started."""

import os
import re

from gotools import Problem


def lines(**values: str) -> list[str]:
    """The driver's lines, indented for the `storage` section. `values` must include `root`."""
    template = os.environ.get("ROADSTEAD_STORE_CONFIG")
    if not template:
        raise Problem("no object store is running; use tests/stores/run")

    def value(match: re.Match[str]) -> str:
        return values.get(match[1]) or os.environ[f"ROADSTEAD_STORE_{match[1].upper()}"]

    return [f"  {line}" for line in re.sub(r"<(\w+)>", value, template).splitlines()]
