"""Renders the files of deploy/production for any number of hosts, as configure.sh does for three."""

from __future__ import annotations

import re
from dataclasses import dataclass

HEADER = "# Written by the nsqraft playbook, which overwrites this file. Put further settings in the inventory.\n"
CERTIFICATE_PREFIXES = {"nsqlookupd": "lookup", "nsqd": "queue"}


@dataclass(frozen=True)
class Topology:
    """The numbers of the hosts. Member 1 has the ID n1 and the certificate lookup1, and nsqd 1 has queue1."""

    numbers: dict[str, dict[str, int]]  # by daemon and host

    def certificate(self, daemon: str, host: str) -> str:
        return f"{CERTIFICATE_PREFIXES[daemon]}{self.numbers[daemon][host]}"

    def hosts(self, daemon: str) -> list[str]:
        return sorted(self.numbers[daemon], key=self.numbers[daemon].__getitem__)

    def render(self, template: str, daemon: str = "", host: str = "") -> str:
        """Repeats what the template says about host 1 for each host. N stands for the given host."""
        if host in self.numbers.get(daemon, {}):
            template = re.sub(r"\b(lookup|queue|n)N\b", rf"\g<1>{self.numbers[daemon][host]}@", template)
        lines = [line for source in template.splitlines(keepends=True) for line in self._expand(source)]

        # The names come last, because a real name may contain an example name.
        names = {f"{prefix}{n}": name for d, prefix in CERTIFICATE_PREFIXES.items() for name, n in self.numbers[d].items()}
        return re.sub(r"\b((?:lookup|queue|n)\d+)@(\.example\.com)?", lambda m: names[m[1]] if m[2] else m[1], "".join(lines))

    def _expand(self, line: str) -> list[str]:
        """Marks each generated number with @."""
        example = re.search(r"\b(lookup|queue)([123])\.example\.com", line)
        if not example:
            return [line]
        daemon = next(d for d, prefix in CERTIFICATE_PREFIXES.items() if prefix == example[1])

        def repeat(text: str) -> list[str]:
            return [re.sub(r"\b(lookup|queue|n)1\b", rf"\g<1>{n}@", text) for n in sorted(self.numbers[daemon].values())]

        if items := re.fullmatch(r"(\w+=|.*\[)([^,]+)(, ?)[^\]\n]+(\]?\n)", line):
            return [items[1] + items[3].join(repeat(items[2])) + items[4]]
        return repeat(line) if example[2] == "1" else []


def template_variables(text: str) -> dict[str, str]:
    """Returns the variables of a template, which has only comments and unquoted NAME=value lines."""
    return dict(re.findall(r"(?m)^(\w+)=(.*)$", text))


def write(variables: dict[str, str]) -> str:
    """Returns an environment file from which systemd reads the variables."""
    def quote(value: str) -> str:
        return value if re.fullmatch(r"[\w.,:/=@+-]*", value) else '"' + re.sub(r'(["\\$`])', r"\\\1", value) + '"'

    return HEADER + "".join(f"{name}={quote(value)}\n" for name, value in variables.items())
