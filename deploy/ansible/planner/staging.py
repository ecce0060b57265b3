"""Prepares the files that the playbook copies, so that no secret passes through Ansible's variables."""

from __future__ import annotations

import hashlib
import os
import tempfile
from dataclasses import dataclass
from pathlib import Path

from state import State


def digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


@dataclass(frozen=True)
class Wanted:
    """A file as it should be on a host."""

    path: str
    text: str
    owner: str = "root"
    mode: str = "0600"
    # A file in tls/ with the same text. A private key needs one, because a killed run leaves its staged files behind.
    source: Path | None = None


@dataclass(frozen=True)
class Copy:
    source: str
    path: str
    owner: str
    mode: str
    backup: bool


class Staging:
    def __init__(self, scratch: Path) -> None:
        self._scratch = scratch

    def copies(self, state: State, files: list[Wanted], backup: bool = False) -> list[Copy]:
        """Returns the copies for the files that differ on the host."""
        needed = []
        for file in files:
            present = state.files.get(file.path)
            if not present or (present.sha256, present.owner, present.mode) != (digest(file.text), file.owner, file.mode):
                needed.append(Copy(str(file.source or self._write(file.text)), file.path, file.owner, file.mode, backup))
        return needed

    def _write(self, text: str) -> str:
        """Returns the path of a new, private file with text."""
        descriptor, path = tempfile.mkstemp(dir=self._scratch)
        with os.fdopen(descriptor, "w", encoding="utf-8") as file:
            file.write(text)
        return path
