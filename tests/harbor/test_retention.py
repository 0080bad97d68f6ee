"""Compares imported retention rules with a model of Harbor's, over random rules and histories."""

import fnmatch
import os
import random

import artifacts
from copying import CopyTest
from repositories import days_ago, now
from rules import retain

SEED = int(os.environ.get("SEED", "1"))
PROJECTS = 30
TAGS = ("v1", "v2", "v3", "pr-1", "pr-2", "pr-3", "prod", "latest")
PATTERNS = ("**", "v*", "pr-*", "prod", "!pr-*")


def retained(rule, candidates):
    """Follows `pkg/retention`: the selector for tags, `GetCandidates` for the times, and the evaluators."""
    (selector,), template = rule["tag_selectors"], rule["template"]
    wanted = selector["decoration"] == "matches"
    selected = [it for it in candidates if any(fnmatch.fnmatch(tag, selector["pattern"]) == wanted for tag in it.tags)]

    def pushed(artifact):
        return max(artifact.pushed, *(it.pushed for it in artifact.tags.values()))

    if template == "latestPushedK":
        return sorted(selected, key=pushed, reverse=True)[: rule["params"][template]]
    if template == "nDaysSinceLastPush":
        return [it for it in selected if (now() - pushed(it)).days < rule["params"][template]]
    return selected


def kept_by_harbor(rules, repository):
    kept = {it.manifest.digest for rule in rules for it in retained(rule, repository.listed())}
    # `deleteDeeply` refuses an artifact that an index lists.
    kept |= {child.digest for digest in kept for child in repository.artifacts[digest].manifest.children}
    return {name for name, tag in repository.tags.items() if tag.digest in kept}


class Model(CopyTest):
    def removed(self):
        self.apply_access()
        self.copy()
        for stage in ("rules", "retention"):
            self.node.run("apply", "-f", f"plan1/{stage}")
        return {f"{it['repository']}:{it['tag']}" for it in self.node.json("retention", "preview")["tags"]}

    def test_an_image_is_as_new_as_its_newest_tag(self):
        self.harbor.add_project("shop")
        self.harbor.set_retention("shop", [retain("latestPushedK", 2, tags="v*"), retain("latestPushedK", 1)])
        images = [self.harbor.push(f"shop/web:v{it}", pushed=days_ago(20 - it)) for it in range(4)]
        self.harbor.push("shop/web:prod", images[1], pushed=days_ago(2))
        self.harbor.push("shop/web:latest", pushed=days_ago(1))
        self.assertEqual(self.removed(), {"shop/web:v0"})

    def test_nothing_is_removed_that_harbor_keeps(self):
        rng, kept = random.Random(SEED), set()
        for number in range(PROJECTS):
            name, images = f"team-{number}/app", []
            self.harbor.add_project(f"team-{number}")
            kinds = rng.choices(("latestPushedK", "nDaysSinceLastPush", "always"), (8, 1, 1), k=rng.randint(1, 3))
            rules = [retain(it, None if it == "always" else rng.randint(1, 2), tags=rng.choice(PATTERNS)) for it in kinds]
            self.harbor.set_retention(f"team-{number}", rules)
            for age in range(12, 0, -1):
                if rng.random() < 0.1:
                    images += [index := artifacts.index(f"{name} {age}"), index.children[0]]
                known = rng.choice(images) if images and rng.random() < 0.6 else None
                images.append(self.harbor.push(f"{name}:{rng.choice(TAGS)}", known, pushed=days_ago(age - 0.5)))
            kept |= {f"{name}:{tag}" for tag in kept_by_harbor(rules, self.harbor.repository(name))}
        removed = self.removed()
        self.assertEqual(removed & kept, set(), f"SEED={SEED}")
        self.assertTrue(removed)
