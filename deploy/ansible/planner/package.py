"""The package that the inventory names. It supplies nsqctl and the files of deploy/production."""

from __future__ import annotations

import hashlib
import os
import subprocess
from pathlib import Path

from refusal import Refusal


def run(*command: str | Path, environment: dict[str, str] | None = None, allow: int = 0) -> subprocess.CompletedProcess[str]:
    """Runs a command without the operator's NSQ variables, and refuses if it fails. allow is a tolerated exit code."""
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("NSQ")}
    result = subprocess.run(command, capture_output=True, text=True, env=inherited | (environment or {}), check=False)
    if result.returncode not in (0, allow):
        raise Refusal((result.stdout + result.stderr).strip() or f"{command[0]} exited with {result.returncode}")
    return result


class Package:
    def __init__(self, path: Path, scratch: Path) -> None:
        name, self.version, self.architecture = run("dpkg-deb", "--show", "--showformat=${Package} ${Version} ${Architecture}", path).stdout.split()
        if name != "nsqraft":
            raise Refusal(f"nsqraft_package: {path} contains the package {name}")

        self.path = path
        self._root = scratch / "package"
        if not self._root.exists():
            run("dpkg-deb", "--raw-extract", path, self._root)
        self.build = hashlib.sha256((self._root / "DEBIAN/md5sums").read_bytes()).hexdigest()
        self.nsqctl = self._root / "usr/bin/nsqctl"
        self.production = self._root / "usr/share/nsqraft/production"

    def older_than(self, version: str) -> bool:
        return subprocess.run(["dpkg", "--compare-versions", self.version, "lt", version], check=False).returncode == 0

    def require_own_planner(self) -> None:
        """Refuses a package from another version, whose templates this planner could misread."""
        packaged = self._root / "usr/share/nsqraft/ansible/planner"
        if not packaged.is_dir():
            raise Refusal(f"{self.path} is from before the playbook; the playbook cannot install it or downgrade to it")
        for own in Path(__file__).parent.glob("*.py"):
            if not (packaged / own.name).is_file() or (packaged / own.name).read_bytes() != own.read_bytes():
                raise Refusal(f"this playbook is not the one in {self.path}; first run: apt-get install {self.path}")
