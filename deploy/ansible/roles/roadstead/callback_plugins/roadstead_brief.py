"""Limits Ansible's default output to changes, messages and failures, unless `-v` is passed.

Ansible has options for this, but a playbook cannot set them, and they would hide its messages too.
"""

from __future__ import annotations

from typing import Any

from ansible.plugins.callback import CallbackBase, default  # type: ignore[import-not-found]


class CallbackModule(CallbackBase):  # type: ignore[misc]
    CALLBACK_VERSION = 2.0
    CALLBACK_TYPE = "aggregate"
    CALLBACK_NAME = "roadstead_brief"

    def __init__(self) -> None:
        super().__init__()
        self.overrides = {"display_ok_hosts": False, "display_skipped_hosts": False}

        def get_option(output: Any, name: str) -> Any:
            return self.overrides[name] if name in self.overrides else CallbackBase.get_option(output, name)

        if not self._display.verbosity:
            default.CallbackModule.get_option = get_option

    def v2_playbook_on_task_start(self, task: Any, is_conditional: bool) -> None:
        self.overrides["display_ok_hosts"] = task.action.endswith("debug")
