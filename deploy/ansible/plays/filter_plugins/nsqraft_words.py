"""An Ansible filter that splits a setting such as ansible_ssh_common_args into words, as Ansible's SSH connection does."""

from __future__ import annotations

import shlex
from collections.abc import Callable


def words(arguments: str | None) -> list[str]:
    return [word.strip() for word in shlex.split(arguments or "") if word.strip()]


class FilterModule:
    def filters(self) -> dict[str, Callable[[str | None], list[str]]]:
        return {"nsqraft_words": words}
