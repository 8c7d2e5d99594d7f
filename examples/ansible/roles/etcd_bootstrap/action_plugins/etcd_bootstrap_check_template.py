# SPDX-License-Identifier: MIT
"""Checks that the template `src` renders to a policy that reads `nodes_file`. It never shows the template.

Ansible's own errors quote a template, even under no_log, and a user's template may hold credentials.
"""

from __future__ import annotations

from typing import Any

from ansible.plugins.action import ActionBase
from jinja2 import TemplateSyntaxError


def describe(error: BaseException) -> str:
    """Describe the original error, because those that wrap it may quote the template."""
    if isinstance(error, TemplateSyntaxError):
        return f"line {error.lineno}: {error.message}"
    cause = error.__cause__ or error.__context__
    return describe(cause) if cause else str(error)


class ActionModule(ActionBase):
    _requires_connection = False

    def run(self, tmp: None = None, task_vars: dict[str, Any] | None = None) -> dict[str, Any]:
        super().run(tmp, task_vars)
        src, nodes_file = self._task.args["src"], self._task.args["nodes_file"]
        lookup = self._shared_loader_obj.lookup_loader.get(
            "ansible.builtin.template", loader=self._loader, templar=self._templar
        )
        try:
            policy = lookup.run([src], variables=task_vars)[0]
        except Exception as error:  # A template can raise any exception.
            return {"failed": True, "msg": f"Cannot render the template {src}: {describe(error)}"}
        if nodes_file not in policy:
            return {"failed": True, "msg": f'The template must have discover = static {{ file = "{nodes_file}" }}.'}
        return {"changed": False}
