"""Reads a daemon's environment file with "nsqctl config", which follows the rules of systemd and of the daemons."""

from __future__ import annotations

import json
import os
import re
import tempfile
from pathlib import Path

from package import run
from refusal import Refusal

# nsqctl's exit code for a file with problems.
INVALID = 1


class Reader:
    def __init__(self, nsqctl: Path, scratch: Path) -> None:
        self._nsqctl = nsqctl
        self._scratch = scratch
        self._known: dict[tuple[str, str], dict[str, str]] = {}

    def values(self, daemon: str, text: str) -> dict[str, str]:
        """Returns the effective value of each option, by the name of its variable, and the file's other variables."""
        if (daemon, text) not in self._known:
            report = json.loads(self._config(daemon, text, "show", "--show-secrets"))
            options = {setting["env"]: setting["value"] for setting in report["settings"] or []}
            self._known[daemon, text] = _unreported(daemon, text) | options
        return self._known[daemon, text]

    def problems(self, daemon: str, text: str) -> list[str]:
        """Returns the mistakes in a file. They contain no secrets."""
        problems: list[str] = json.loads(self._config(daemon, text, "check"))["problems"]
        return problems

    def _config(self, daemon: str, text: str, *arguments: str) -> str:
        with tempfile.NamedTemporaryFile("w", encoding="utf-8", newline="", dir=self._scratch) as file:
            # The configuration file is on the host. nsqctl recognizes an environment file by a daemon's variable.
            file.write(_config_file(daemon).sub(rf"\g<1>{os.devnull}", text) + f"\n\n{daemon.upper()}_STRICT_ENV=true\n")
            file.flush()
            result = run(self._nsqctl, "config", *arguments, "--output=json", "--app=" + daemon, file.name, allow=INVALID)
            if not result.stdout:
                raise Refusal(result.stderr.replace(file.name, "/etc/default/" + daemon).strip())
            return result.stdout


def _config_file(daemon: str) -> re.Pattern[str]:
    """Returns a pattern whose second group is the value of --config."""
    return re.compile(rf"""((?:{daemon.upper()}_CONFIG[ \t]*=[ \t]*|(?<![\w-])--?config[= ]+)["']?)([^\s"'\\]+)""")


def _unreported(daemon: str, text: str) -> dict[str, str]:
    """Returns what nsqctl does not report: --config, and the lines that assign other variables, such as GOMEMLIMIT."""
    active = re.sub(r"(?m)^\s*[#;].*", "", text)
    variables = {name: value.strip().strip("\"'") for name, value in re.findall(r"(?m)^\s*(\w+)[ \t]*=(.*)", active)}
    variables.pop(daemon.upper() + "_ARGS", None)
    return variables | {daemon.upper() + "_CONFIG": path for _, path in _config_file(daemon).findall(active)}
