"""Compares the hosts' ca.pem and users.toml with those in tls/, so that no run removes access unnoticed."""

from __future__ import annotations

import tomllib
from dataclasses import dataclass

from authority import Authority, Bundle
from inventory import Host
from refusal import Refusal

# The lists of a user in an auth file.
ACTIONS = {"publish": "publish to", "subscribe": "subscribe to"}


@dataclass(frozen=True)
class AuthFile:
    settings: dict[str, object]
    users: dict[str, dict[str, object]]

    @staticmethod
    def parse(text: str) -> AuthFile:
        """Returns an empty file for invalid text, which no daemon loads."""
        try:
            settings = tomllib.loads(text.encode().decode("utf-8-sig"))
        except tomllib.TOMLDecodeError:
            settings = {}
        users = settings.pop("users", {})
        return AuthFile(settings, {name: user for name, user in users.items() if isinstance(user, dict)} if isinstance(users, dict) else {})

    def losses(self, new: AuthFile) -> list[str]:
        """Describes what new removes or changes. The result contains no credentials."""
        losses = [f"change {name}" for name in sorted({*self.settings, *new.settings}) if self.settings.get(name) != new.settings.get(name)]
        for name, user in self.users.items():
            if name not in new.users:
                losses.append(f"remove the user {name}")
                continue
            for key, value in user.items():
                kept = new.users[name].get(key, [])
                if key in ACTIONS and isinstance(value, list) and isinstance(kept, list):
                    losses += [f"remove the permission of {name} to {ACTIONS[key]} {topic}" for topic in value if topic not in kept]
                elif value != kept:
                    losses.append(f"change {key} of the user {name}")
        return losses


def losses(authority: Authority, host: Host) -> dict[str, list[str]]:
    """Describes, for each file, the access that the version in tls/ removes from the host."""
    found = {}
    if text := host.state.text("/etc/nsq/users.toml"):
        found["users.toml"] = AuthFile.parse(text).losses(AuthFile.parse(authority.read("users.toml")))
    own = authority.bundle()
    dropped = [ca for ca in Bundle(host.state.text("/etc/nsq/ca.pem")).cas if not own.contains(ca)]
    found["ca.pem"] = [f"remove the CA with the serial number {ca.serial_number:x}" for ca in dropped]
    return found


def require_current(authority: Authority, hosts: list[Host], shown: str) -> None:
    """Refuses to remove access that a host has received from elsewhere. shown is the directory's name for the operator."""
    for host in hosts:
        for name, lost in losses(authority, host).items():
            if lost and not authority.has_had(host.state.files["/etc/nsq/" + name].sha256):
                raise Refusal(f"{shown} is outdated, or /etc/nsq/{name} was edited on {host.name}: this run would {', '.join(lost)}. "
                              f"Use the newest tls/ and inventory, or copy that host's file to {shown}/{name} "
                              "and run the playbook before you edit it")
