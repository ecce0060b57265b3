"""Reads and validates the inventory."""

from __future__ import annotations

import difflib
import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from refusal import Refusal
from state import State

GROUPS = {"nsqlookupd": "nsq_members", "nsqd": "nsq_nsqds", "nsqadmin": "nsq_admin"}
CLIENTS = "nsq_clients"
CLUSTER_DAEMONS = ("nsqlookupd", "nsqd")
# A restart needs a quorum of the other members, and two other nsqds for --copies-required=2.
MINIMUM_HOSTS = 3

VARIABLES = {"package", "applications", "runs", "alertmanagers", "timeout", "retire", "lost", *GROUPS}
LABEL = r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?"
RESERVED_NAMES = r"ca|operator|nsqadmin|prometheus|localhost|(lookup|queue)\d+"
# Ansible has converted these words before the planner sees them.
UNQUOTED = "YAML reads no, off, yes, on and null as special values unless they are in quotes"


@dataclass(frozen=True)
class Application:
    publish: list[str]
    subscribe: list[str]
    owner: str  # the user who may read its key


@dataclass(frozen=True)
class Host:
    name: str
    state: State
    daemons: list[str]
    settings: dict[str, dict[str, str]]  # the extra variables of each daemon
    runs: list[str]  # applications


@dataclass(frozen=True)
class Inventory:
    package: Path
    applications: dict[str, Application]
    alertmanagers: list[str] | None  # None if the variable is not set
    common: dict[str, list[str]]  # the flags that the group all sets for each daemon
    groups: dict[str, list[str]]  # the hosts of each daemon, without the retired ones
    hosts: dict[str, Host]  # those that were inspected; --limit omits the others
    excluded: list[str]  # by --limit

    def units(self, daemon: str) -> list[Host]:
        """Returns the inspected hosts that should run daemon."""
        return [host for host in self.hosts.values() if daemon in host.daemons]


def parse(request: dict[str, Any], retired: set[str]) -> Inventory:
    """Returns the inventory in a request of the playbook."""
    _check_group_names(request["groups"])
    groups = {daemon: [h for h in request["groups"].get(group, []) if h not in retired] for daemon, group in GROUPS.items()}
    for daemon in CLUSTER_DAEMONS:
        _check_group(GROUPS[daemon], groups[daemon])

    for host in request["hosts"]:
        if unknown := sorted(set(host["variables"]) - {"nsqraft_" + name for name in VARIABLES}):
            raise Refusal(f"unknown variable {unknown[0]}; the variables are {', '.join(sorted('nsqraft_' + v for v in VARIABLES))}")

    package = _package(Path(request["directory"]), _shared(request, "package", None))
    given = _mapping("nsqraft_applications", _shared(request, "applications", {}))
    applications = {name: _application(name, value) for name, value in given.items()}
    targets = _shared(request, "alertmanagers", None)
    alertmanagers = None if targets is None else _strings("nsqraft_alertmanagers", targets, r"[\w.:\[\]-]+:\d+", "HOST:PORT")
    timeout = _shared(request, "timeout", "15m")
    if not re.fullmatch(r"(\d+(ms|s|m|h))+", str(timeout)):
        raise Refusal(f"nsqraft_timeout must be a duration with a unit, such as 90s or 15m, not {timeout!r}")

    hosts = {h["name"]: _host(h, groups, request["groups"].get(CLIENTS, []), applications) for h in request["hosts"] if h["state"]}
    everyone = {name for group in (CLIENTS, *GROUPS.values()) for name in request["groups"].get(group, [])}
    excluded = sorted(everyone - retired - {host["name"] for host in request["hosts"]})
    return Inventory(package, applications, alertmanagers, request["common"], groups, hosts, excluded)


def variable(daemon: str, flag: str) -> str:
    """Returns the environment variable of a flag."""
    return f"{daemon}_{flag}".upper().replace("-", "_")


def _package(directory: Path, pattern: object) -> Path:
    if not isinstance(pattern, str):
        raise Refusal("set nsqraft_package to the path of the .deb file")
    path = directory / Path(pattern).expanduser()
    files = sorted(path.parent.glob(path.name))
    if len(files) != 1:
        raise Refusal(f"nsqraft_package must name one file, but {path} matches {', '.join(file.name for file in files) or 'none'}")
    return files[0]


def _check_group_names(groups: dict[str, list[str]]) -> None:
    """Refuses a misspelling of a missing group, whose hosts Ansible would skip. Other groups are the operator's."""
    known = {CLIENTS, *GROUPS.values()}
    for group in sorted(set(groups) - known):
        if missing := difflib.get_close_matches(group.replace("-", "_"), known - set(groups), cutoff=0.9):
            raise Refusal(f"unknown group {group}; did you mean {missing[0]}?")


def _check_group(group: str, names: list[str]) -> None:
    if len(names) < MINIMUM_HOSTS:
        raise Refusal(f"the group {group} has {len(names)} hosts, but needs at least {MINIMUM_HOSTS}")
    for name in names:
        # A short name could equal the name of another certificate, and would then receive its role.
        if not re.fullmatch(rf"{LABEL}(\.{LABEL})+", name):
            raise Refusal(f"'{name}' in the group {group} is not a fully qualified host name in lower case")


def _shared(request: dict[str, Any], name: str, default: object) -> object:
    """Returns a variable that must be equal for all hosts."""
    values = [host["variables"].get("nsqraft_" + name, default) for host in request["hosts"]]
    if any(value != values[0] for value in values):
        raise Refusal(f"nsqraft_{name} differs between the hosts; set it in the vars of the group all")
    return values[0]


def _mapping(what: str, value: object) -> dict[str, object]:
    if value is None:
        return {}
    if not isinstance(value, dict):
        raise Refusal(f"{what} must be a mapping, such as {{name: value}}")
    return value


def _strings(what: str, value: object, pattern: str, meaning: str) -> list[str]:
    if not isinstance(value, list) or not all(isinstance(v, str) and re.fullmatch(pattern, v) for v in value):
        converted = isinstance(value, list) and any(v is None or isinstance(v, bool) for v in value)
        raise Refusal(f"{what} must be a list of {meaning}, not {value!r}" + f"; {UNQUOTED}" * converted)
    return value


def _application(name: str, value: object) -> Application:
    what = "nsqraft_applications." + name
    if name.lower() in ("false", "true", "null", "none"):
        raise Refusal(f"{what} is not a valid name; {UNQUOTED}")
    if not re.fullmatch(r"[a-z]([a-z0-9-]{0,61}[a-z0-9])?", name):
        raise Refusal(f"{what}: use a name of lower-case letters, digits and hyphens")
    if re.fullmatch(RESERVED_NAMES, name):
        raise Refusal(f"{what}: the cluster uses that name for its own certificate")

    fields = _mapping(what, value)
    if unknown := sorted(set(fields) - {"publish", "subscribe", "owner"}):
        raise Refusal(f"{what} has the unknown key {unknown[0]}; the keys are publish, subscribe and owner")
    publish, subscribe = (_strings(f"{what}.{key}", fields.get(key, []), r"[^,\s]+", "topics") for key in ("publish", "subscribe"))
    owner = fields.get("owner", "root")
    if not isinstance(owner, str):
        raise Refusal(f"{what}.owner must be the name of a user, not {owner!r}; {UNQUOTED}")
    return Application(publish, subscribe, owner)


def _host(given: dict[str, Any], groups: dict[str, list[str]], clients: list[str], applications: dict[str, Application]) -> Host:
    name, variables = given["name"], given["variables"]
    state = State.parse(name, given["state"])

    runs = []
    if name in clients:
        runs = _strings(f"nsqraft_runs of {name}", variables.get("nsqraft_runs"), r".+", "applications")
    for application in runs:
        if application not in applications:
            raise Refusal(f"{name} runs the application {application}, which nsqraft_applications lacks")
        if applications[application].owner not in state.users:
            raise Refusal(f"{name} has no user {applications[application].owner}, the owner of the application {application}")

    daemons = [daemon for daemon, names in groups.items() if name in names]
    settings = {daemon: _settings(daemon, variables.get("nsqraft_" + daemon)) for daemon in daemons}
    return Host(name, state, daemons, settings, runs)


def _settings(daemon: str, given: object) -> dict[str, str]:
    """Converts flag names to variables. Its errors omit the values, which may be secret."""
    variables = {}
    for flag, value in _mapping("nsqraft_" + daemon, given).items():
        items = value if isinstance(value, list) else [value]
        if not re.fullmatch(r"[A-Za-z][\w-]*", flag, re.ASCII) or not all(isinstance(item, (str, int, float)) for item in items):
            raise Refusal(f"nsqraft_{daemon}.{flag} must be a flag's name with a text, a number, a boolean or a list of those")
        text = ",".join(str(item).lower() if isinstance(item, bool) else str(item) for item in items)
        if not text.isprintable():
            raise Refusal(f"nsqraft_{daemon}.{flag} contains a line break or another control character")
        variables[variable(daemon, flag)] = text
    return variables
