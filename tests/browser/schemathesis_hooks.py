"""Adjusts generated requests. None may make the registry connect to anything but the test's own receiver."""

import os

import schemathesis

OUTBOUND = ("/webhooks/{name}", "/upstreams/{name}", "/replication-rules/{name}", "/apply")


def with_local_urls(value):
    if isinstance(value, list):
        return [with_local_urls(it) for it in value]
    if isinstance(value, dict):
        return {
            key: os.environ["RECEIVER"] if "url" in key.lower() and isinstance(it, str) else with_local_urls(it)
            for key, it in value.items()
        }
    return value


@schemathesis.hook
def before_call(_context, case, _options):
    # An empty `limit` has selected the default since the first release of the API.
    limit = (case.query or {}).get("limit")
    if limit in ("", {}) or (isinstance(limit, (dict, list)) and "" in limit):
        case.query = {**case.query, "limit": "empty"}
    if case.operation.path in OUTBOUND:
        case.body = with_local_urls(case.body)
    # A real deletion would leave the other operations without their examples.
    is_dry_run = case.operation.path in OUTBOUND or case.method == "DELETE"
    # An invalid value is kept, because the registry must refuse it.
    if is_dry_run and (case.query or {}).get("dry_run") in (None, [], False, "false", ["false"], [False]):
        case.query = {**(case.query or {}), "dry_run": "true"}
