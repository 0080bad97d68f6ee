"""What the tests of `--images` and `--check` share."""

from __future__ import annotations

import json
from datetime import datetime
from pathlib import Path
from typing import Any

from case import ImportTest

PROBLEMS, UNREACHABLE = 8, 6


def unix_ms(time: datetime) -> int:
    return round(time.timestamp() * 1000)


def names(findings: list[dict[str, str]]) -> list[tuple[str, str]]:
    return [(it["kind"], it["name"]) for it in findings]


class CopyTest(ImportTest):
    def apply_access(self) -> None:
        """Takes the steps that precede a copy."""
        self.plans = getattr(self, "plans", 0) + 1
        self.run_import("--plan", f"plan{self.plans}", status=None)
        self.node.run("apply", "-f", f"plan{self.plans}/access")

    def add_shop(self, **metadata: str) -> None:
        self.harbor.add_project("shop", **metadata)
        self.apply_access()

    def apply(self, document: dict[str, Any]) -> None:
        (self.node.directory / "resource.json").write_text(json.dumps(document))
        self.node.run("apply", "-f", "resource.json")

    def copy(self, status: int = 0) -> Any:
        return self._report("--images", status)

    def check(self, status: int = 0) -> Any:
        return self._report("--check", status)

    def prune(self, status: int = 0) -> Any:
        return self._report("--images", status, "--prune")

    def _report(self, step: str, status: int, *more: str) -> Any:
        report = json.loads(self.run_import(step, *more, "--output", "json", status=status).stdout)
        self.assertEqual(report["is_complete"], status == 0)
        return report

    def digest(self, name: str) -> str:
        """Pulls "shop/web:1.0" whole."""
        return self.node.check_whole(*name.split(":"))[0]

    def tags(self, repository: str) -> dict[str, Any]:
        return {it["tag"]: it for it in self.node.json("tag", "list", repository)["tags"]}

    def description(self, repository: str) -> str:
        return json.loads(self.node.get(f"/api/v1/description?repository={repository}")[1])["text"]

    def stored_file(self, content: bytes) -> Path:
        files = (it for it in (self.node.directory / "data").rglob("*") if "objects" in it.parts and it.is_file())
        (file,) = (it for it in files if it.read_bytes() == content)
        return file

    def require_same_content(self) -> None:
        """Pulls all that Harbor has, except for its proxy caches."""
        for repository in self.harbor.repositories():
            if self.harbor.projects[repository.name.partition("/")[0]].registry_id:
                continue
            tags = {tag: self.digest(f"{repository.name}:{tag}") for tag in self.node.tags(repository.name) or []}
            self.assertEqual(tags, {name: tag.digest for name, tag in repository.tags.items()})
            for digest in repository.artifacts:
                self.node.check_whole(repository.name, digest)
