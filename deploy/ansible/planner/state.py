"""The state of a host, as the module nsqraft_state reports it."""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from refusal import Refusal


def own_machine() -> str:
    """Returns State.machine of the control host."""
    boot = Path("/proc/sys/kernel/random/boot_id")
    return f"{os.uname().nodename} {boot.read_text().strip()}"


@dataclass(frozen=True)
class File:
    sha256: str
    owner: str
    mode: str
    text: str  # of a file that the planner does not read, only the first certificate
    pristine: bool  # it is Debian's default configuration


@dataclass(frozen=True)
class Unit:
    enabled: bool
    running: bool
    ready: bool
    replaced: bool  # the process does not run the installed program
    has_data: bool
    environment: dict[str, str]  # the settings with which the process started

    @property
    def in_use(self) -> bool:
        return self.enabled or self.running or self.has_data


@dataclass(frozen=True)
class State:
    machine: str  # equal for two names of one running host
    architecture: str
    packages: dict[str, dict[str, str]]  # dpkg's status and version, by name
    build: str  # identifies the contents of the installed nsqraft package
    users: list[str]
    files: dict[str, File]
    units: dict[str, Unit]

    @staticmethod
    def parse(host: str, report: dict[str, Any]) -> State:
        if not report["supported"]:
            raise Refusal(f"{host} lacks dpkg or systemd; the playbook requires Debian")
        return State(
            report["machine"], report["architecture"], report["packages"], report["build"], report["users"],
            {path: File(**file) for path, file in report["files"].items()},
            {name: Unit(**unit) for name, unit in report["units"].items()},
        )

    def text(self, path: str) -> str:
        """Returns the text of a file, or "" if it does not exist."""
        return self.files[path].text if path in self.files else ""

    def installed(self, package: str) -> bool:
        return self.packages.get(package, {}).get("status") == "installed"
