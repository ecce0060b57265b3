"""Renders the files of deploy/production for any number of hosts, as configure.sh does for three."""

from __future__ import annotations

import re
import shlex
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


def parse(text: str) -> dict[str, str]:
    """Returns the variables of an environment file."""
    variables = {}
    for line in re.sub(r"(?m)^\s*[#;].*$", "", text).replace("\\\n", " ").splitlines():
        if match := re.fullmatch(r"\s*(\w+)\s*=\s*(.*?)\s*", line):
            quoted = re.fullmatch(r'"(.*)"', match[2])
            variables[match[1]] = re.sub(r'\\(["\\$`])', r"\1", quoted[1]) if quoted else match[2].strip("'")
    return variables


def write(variables: dict[str, str]) -> str:
    """Returns an environment file from which systemd reads the variables."""
    def quote(value: str) -> str:
        return value if re.fullmatch(r"[\w.,:/=@+-]*", value) else '"' + re.sub(r'(["\\$`])', r"\\\1", value) + '"'

    return HEADER + "".join(f"{name}={quote(value)}\n" for name, value in variables.items())


def effective(daemon: str, variables: dict[str, str]) -> dict[str, str]:
    """Returns the variables, with the flags in DAEMON_ARGS converted to variables."""
    prefix = daemon.upper() + "_"
    lexer = shlex.shlex(variables.get(prefix + "ARGS", ""), posix=True)
    lexer.whitespace_split, lexer.commenters, lexer.quotes = True, "", ""

    flags: dict[str, list[str]] = {}
    name = ""
    for word in lexer:
        if word.startswith("-"):
            flag, equals, value = word.lstrip("-").partition("=")
            name = prefix + flag.upper().replace("-", "_")
            flags.setdefault(name, []).append(value if equals else "true")
        elif name:
            flags[name][-1] = word
    return {n: v for n, v in variables.items() if n != prefix + "ARGS"} | {n: ",".join(values) for n, values in flags.items()}
