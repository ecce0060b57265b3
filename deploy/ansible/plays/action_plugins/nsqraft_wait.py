"""An Ansible action that runs the command "argv" on the control host, and shows its standard error at once.

The module "command" shows nothing until its command exits, which can take as long as nsqraft_timeout.
"""

from __future__ import annotations

import subprocess

from ansible.plugins.action import ActionBase
from ansible.utils.display import Display

# nsqctl ends with its error and a hint.
FINAL_LINES = 2


class ActionModule(ActionBase):  # type: ignore[misc]  # Ansible has no type information
    _VALID_ARGS = frozenset(["argv"])

    def run(self, tmp: object = None, task_vars: object = None) -> dict[str, object]:
        self._supports_check_mode = False
        super().run(tmp, task_vars)

        lines = []
        argv = [str(argument) for argument in self._task.args["argv"]]
        with subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as process:
            for line in process.stderr or []:
                lines.append(line.rstrip())
                Display().display(lines[-1], stderr=True)  # Ansible does not flush its standard output to a pipe

        if process.returncode != 0:
            return {"failed": True, "rc": process.returncode, "msg": "\n".join(lines[-FINAL_LINES:])}
        return {"changed": False}
