"""Formats the commands that each client ran and the requests that they made."""

import programs


def render(stages, tools):
    lines = []
    # BusyBox is image content, not a client.
    for name in sorted(tools.keys() - {"busybox"}):
        version, source = programs.version(name, tools[name])
        lines.append(f"{name} {version} ({source})")
    for stage in stages:
        for heading, command, requests in stage.told:
            if heading:
                lines.append(f"\n# {stage.name}: {heading}")
            lines.append(f"$ {command}")
            lines += [f"    {request}" for request in requests]
    return "\n".join(lines)
