"""Ready-made content for the mock."""

from __future__ import annotations

import artifacts
from repositories import days_ago
from rules import retain
from state import State

PASSWORDS = {name: f"{name.title()}-pass-1" for name in ("alice", "bob", "carol", "dave", "erin", "olga", "gone")}
ROBOT_SECRETS = {
    f"robot${name}": f"Secret-1-{name.replace('+', '-')}"
    for name in (
        "shop+ci",
        "shop+deploy",
        "shop+old",
        "shop+uploader",
        "platform+janitor",
        "puller",
        "builder",
        "auditor",
    )
}


def seed_site(harbor: State, elsewhere: str = "http://127.0.0.1:9") -> None:
    """Adds a company's site. Its webhooks, upstreams and scanner have the URL `elsewhere`."""
    harbor.add_registry("hub", elsewhere, insecure=True)
    harbor.add_registry("standby", elsewhere, username="replicator", insecure=True)
    harbor.add_scanner(url=elsewhere)
    harbor.add_project("library", public=True)
    harbor.add_project("shop", quota=10 << 30, auto_scan="true")
    harbor.add_project("platform", public=True, quota=500 << 20)
    harbor.add_project("payments", enable_content_trust_cosign="true")
    harbor.add_project("scanned", prevent_vul="true", severity="high", reuse_sys_cve_allowlist="true")
    harbor.add_project("dockerhub", public=True, proxy="hub")
    seed_accounts(harbor)
    seed_rules(harbor, elsewhere)
    seed_images(harbor)


def seed_accounts(harbor: State) -> None:
    versions = {"alice": "pbkdf2_sha256", "carol": "sha1"}
    for name, password in PASSWORDS.items():
        harbor.add_user(name, password, name == "olga", versions.get(name, "sha256"), deleted=name == "gone")
    roles = {
        "alice": "projectAdmin",
        "bob": "maintainer",
        "carol": "developer",
        "dave": "guest",
        "erin": "limitedGuest",
    }
    for name, role in roles.items():
        harbor.add_member("shop", name, role)
    harbor.add_member("payments", "bob", "developer")
    harbor.add_group("platform-team")
    harbor.add_member("platform", "platform-team", "maintainer", group=True)

    def add_robot(project: str, name: str, rights: str, **more: object) -> None:
        harbor.add_robot(project, name, ROBOT_SECRETS[f"robot${project}+{name}"], rights, **more)

    add_robot("shop", "ci", "pull push", description="Builds the shop")
    add_robot("shop", "deploy", "pull", expires=days_ago(-30))
    add_robot("shop", "old", "pull push", disabled=True)
    add_robot("shop", "uploader", "push")
    add_robot("platform", "janitor", "pull artifact:list artifact:delete tag:delete scan:create")
    for name, rights in {
        "puller": {"*": "pull"},
        "builder": {"shop": "pull push", "platform": "pull"},
        "auditor": {"/": "project:list audit-log:list", "shop": "repository:list artifact:list"},
    }.items():
        harbor.add_system_robot(name, ROBOT_SECRETS[f"robot${name}"], rights)


def seed_rules(harbor: State, elsewhere: str) -> None:
    harbor.add_immutability("shop", tags="v*")
    harbor.add_immutability("shop", "{web,api}", "release-*", disabled=True)
    harbor.add_immutability("platform", "!sandbox/**", "!latest")
    shop = [retain("latestPushedK", 10), retain("nDaysSinceLastPull", 30, untagged=True), retain("always", tags="v*")]
    harbor.set_retention("shop", [*shop, retain("nDaysSinceLastPush", 7, "team/**", "{pr,dev}-*")])
    platform = [retain("latestPulledN", 5, "base/**"), retain("latestActiveK", 3, "charts/**")]
    platform += [retain("always", repositories="!sandbox/**", tags="!tmp-*"), retain("latestPushedK", 1, disabled=True)]
    harbor.set_retention("platform", platform, cron="")
    harbor.allow_cves(["CVE-2023-44487"])
    harbor.allow_cves(["CVE-2024-3094", "CVE-2024-6387"], "payments", expires=days_ago(-90))
    events = ("PUSH_ARTIFACT", "DELETE_ARTIFACT")
    harbor.add_webhook("shop", "deployments", f"{elsewhere}/hooks/deploy", events, auth_header="Bearer hook-secret-1")
    events = ("PUSH_ARTIFACT", "SCANNING_COMPLETED", "QUOTA_EXCEED")
    harbor.add_webhook("shop", "chat", f"{elsewhere}/services/T0/B0/slack-secret-1", events, type="slack")
    harbor.add_webhook("platform", "events", f"{elsewhere}/events", enabled=False, payload_format="CloudEvents")
    harbor.add_replication(
        "to-standby", "", "standby", "shop/**", "v*", "event_based", deletion=True, replicate_deletion=True
    )
    flattened = {"dest_namespace": "library", "dest_namespace_replace_count": 1}
    harbor.add_replication("base-images", "hub", "", "library/alpine", "3.*", "scheduled", "0 0 2 * * *", **flattened)
    harbor.add_label("approved")


def seed_images(harbor: State) -> None:
    harbor.push("library/alpine:3.20", artifacts.index("alpine"), pushed=days_ago(200), pulled=days_ago(1))

    first = harbor.push("shop/web:v1.0", pushed=days_ago(90), pulled=days_ago(40))
    harbor.sign("shop/web", first, pushed=days_ago(90))
    second = harbor.push("shop/web:v2.0", artifacts.index("web"), pushed=days_ago(10), pulled=days_ago(2))
    harbor.push("shop/web:latest", second, pushed=days_ago(9), pulled=days_ago(1))
    harbor.attach("shop/web", second, artifacts.COSIGN_BUNDLE, pushed=days_ago(10))
    sbom = harbor.attach("shop/web", second.children[0], pushed=days_ago(10))
    harbor.attach("shop/web", sbom, artifacts.COSIGN_BUNDLE, pushed=days_ago(10))
    harbor.push("shop/web", pushed=days_ago(60), pulled=days_ago(5))
    harbor.repository("shop/web").description = "# Storefront\n\nServes the shop's pages."
    for number in range(12):
        harbor.push(f"shop/team/tools/cli:pr-{number}", pushed=days_ago(30 - number))
    harbor.repository("shop/team/tools/cli").description = "Command-line tools"

    base = harbor.push("platform/base/debian:12", pushed=days_ago(120), pulled=days_ago(3))
    harbor.attach("platform/base/debian", base, artifacts.HARBOR_SBOM, pushed=days_ago(120))
    harbor.push("platform/charts/shop:1.2.0", artifacts.chart("shop", "1.2.0"), pushed=days_ago(15))

    # Harbor's gate withholds payments/api:unsigned and scanned/app:unscanned.
    harbor.sign("payments/api", harbor.push("payments/api:signed", pushed=days_ago(20)), pushed=days_ago(20))
    harbor.push("payments/api:unsigned", pushed=days_ago(4))
    harbor.push("scanned/app:clean", pushed=days_ago(8), severity="Low")
    harbor.push("scanned/app:unscanned", pushed=days_ago(1))

    harbor.push("dockerhub/library/nginx:1.27", pushed=days_ago(6), pulled=days_ago(1))
    harbor.repository("dockerhub/library/nginx").upstream_tags = ["1.25", "1.26", "1.27", "latest"]


def seed_many(harbor: State, projects: int = 1000, images: int = 10000) -> None:
    """Spreads small, distinct images over private projects that have one repository each."""
    for number in range(projects):
        harbor.add_project(f"team-{number}")
    pushed, pulled = days_ago(30), days_ago(3)
    for number in range(images):
        harbor.push(f"team-{number % projects}/app:{number // projects}", pushed=pushed, pulled=pulled)
