"""An Ansible lookup that returns the private directory that Ansible removes when it exits.

The lookup "config" cannot do this: since ansible-core 2.19, it creates another directory on each call.
"""

from __future__ import annotations

from ansible import constants
from ansible.plugins.lookup import LookupBase


class LookupModule(LookupBase):  # type: ignore[misc]  # Ansible has no type information
    def run(self, terms: list[str], variables: object = None, **options: object) -> list[str]:
        return [constants.DEFAULT_LOCAL_TMP]
