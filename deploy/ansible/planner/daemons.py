"""Decides the settings of each daemon, and whether it needs a start or a restart."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import Literal

import settings
from cluster import Cluster
from inventory import Host, variable
from refusal import Refusal
from staging import Copy, Staging, Wanted

# The certificates, the proxies and the gate depend on these settings.
FIXED = r"NSQ(D|LOOKUPD)_(BROADCAST_\w+|(TCP|HTTP|HTTPS|RAFT|LOOKUPD_TCP)_ADDRESS|(RAFT_)?TLS_(CERT|KEY|CA|ROOT_CA_FILE)|AUTH_FILE)" \
    r"|NSQLOOKUPD_(NODE_ID|INITIAL_CLUSTER|JOIN)"
# The inventory may override this setting, but by default it follows the hosts.
ADMIN_MEMBERS = "NSQADMIN_LOOKUPD_HTTP_ADDRESS"


@dataclass(frozen=True)
class DaemonPlan:
    # start: it serves nobody, so it needs no gate. update: it keeps running, but its file or unit needs a change.
    action: Literal["none", "start", "restart", "update"] = "none"
    files: list[Copy] = field(default_factory=list)
    reason: str = ""


def plan(cluster: Cluster, staging: Staging, host: Host, daemon: str, install: bool) -> DaemonPlan:
    """Returns the plan for one daemon. install says whether the host receives the package."""
    if daemon not in host.daemons:
        return DaemonPlan()

    unit, path = host.state.units[daemon], "/etc/default/" + daemon
    _require_common_settings(cluster, host, daemon)
    wanted = _variables(cluster, host, daemon)
    text = settings.write(wanted)
    _validate(cluster, host, daemon, text)
    if unit.in_use:
        _protect_existing_settings(cluster, host, daemon, text)
    files = staging.copies(host.state, [Wanted(path, text)], backup=unit.in_use and not host.state.text(path).startswith(settings.HEADER))

    if not unit.running:
        return DaemonPlan("start", files, "start " + daemon)

    causes = sorted(name for name in {*wanted, *unit.environment} if wanted.get(name) != unit.environment.get(name))
    if install or unit.replaced:
        causes.insert(0, "the new package")
    if causes:
        # A bad setting stops a run at one daemon. The gate would never open for its correction.
        units = [other.state.units[daemon] for other in cluster.inventory.units(daemon)]
        others_ready = sum(other.ready for other in units) == len(cluster.inventory.groups[daemon]) - 1
        return DaemonPlan("start" if not unit.ready and others_ready else "restart", files, f"restart {daemon} for {', '.join(causes)}")

    if files or not unit.enabled:
        return DaemonPlan("update", files, f"enable {daemon} and rewrite {path}")
    return DaemonPlan()


def warnings(cluster: Cluster, host: Host, daemon: str) -> list[str]:
    """Names the settings that the host loses, or lacks although other hosts have them."""
    found = []
    if host.state.text("/etc/default/" + daemon).startswith(settings.HEADER):
        defaults = cluster.reader.values(daemon, "")
        changed = _changed(cluster, host, daemon, settings.write(_variables(cluster, host, daemon)))
        found += [f"{name} changes to the playbook's default, because nsqraft_{daemon} does not set it" for name in changed
                  if cluster.configured(host, daemon).get(name) != defaults.get(name) and name != ADMIN_MEMBERS and not re.fullmatch(FIXED, name)]

    elsewhere = {name for other in cluster.inventory.units(daemon) for name in other.settings[daemon]}
    if host.settings[daemon] and (lacking := sorted(elsewhere - set(host.settings[daemon]))):
        found.append(f"nsqraft_{daemon} sets {', '.join(lacking)} only for other hosts; a host's mapping replaces that of its group")
    return found


def _require_common_settings(cluster: Cluster, host: Host, daemon: str) -> None:
    if hidden := [flag for flag in cluster.inventory.common[daemon] if variable(daemon, flag) not in host.settings[daemon]]:
        raise Refusal(f"nsqraft_{daemon} of {host.name} replaces the mapping of the group all, and lacks its {', '.join(hidden)}; "
                      "repeat each common flag in the host's mapping")


def _chosen(host: Host, daemon: str) -> set[str]:
    """Returns the variables that the inventory sets, also through args."""
    own = host.settings[daemon]
    flags = re.findall(r"(?<![^\s\"'])--?([a-z][\w-]*)", own.get(variable(daemon, "args"), ""))
    return {*own, *(variable(daemon, flag) for flag in flags)}


def _changed(cluster: Cluster, host: Host, daemon: str, text: str) -> list[str]:
    """Returns the variables whose effective value differs between the host's file and text, unless the inventory sets them."""
    present, wanted = cluster.configured(host, daemon), cluster.reader.values(daemon, text)
    return sorted(name for name in {*present, *wanted} - _chosen(host, daemon) if present.get(name) != wanted.get(name))


def _variables(cluster: Cluster, host: Host, daemon: str) -> dict[str, str]:
    for name in sorted(_chosen(host, daemon)):
        if re.fullmatch(FIXED, name):
            raise Refusal(f"nsqraft_{daemon} of {host.name} sets {name}, which the playbook determines")

    template = (cluster.package.production / f"{daemon}.default").read_text()
    variables = settings.template_variables(cluster.topology.render(template, daemon, host.name))
    if daemon == "nsqlookupd" and not _has_initial_members(cluster, variables["NSQLOOKUPD_INITIAL_CLUSTER"]):
        del variables["NSQLOOKUPD_INITIAL_CLUSTER"]
        variables["NSQLOOKUPD_JOIN"] = ",".join(name + ":4162" for name in cluster.topology.hosts(daemon))

    # A daemon refuses to start if a flag in args contradicts a variable.
    overridden = _chosen(host, daemon) - set(host.settings[daemon])
    return {name: value for name, value in variables.items() if name not in overridden} | host.settings[daemon]


def _has_initial_members(cluster: Cluster, initial: str) -> bool:
    """Reports whether the members have formed the cluster, or must form it now. Later ones can only use --join."""
    members = [host for host in cluster.inventory.units("nsqlookupd") if host.state.units["nsqlookupd"].in_use]
    lists = {cluster.configured(host, "nsqlookupd").get("NSQLOOKUPD_INITIAL_CLUSTER") for host in members}
    return cluster.members_are_empty() or lists == {initial}


def _validate(cluster: Cluster, host: Host, daemon: str, text: str) -> None:
    if host.settings[daemon] and (problems := cluster.reader.problems(daemon, text)):
        raise Refusal(f"nsqraft_{daemon} of {host.name}: " + "; ".join(re.sub(r"^line \d+: ", "", problem) for problem in problems))


def _protect_existing_settings(cluster: Cluster, host: Host, daemon: str, text: str) -> None:
    """Refuses to move a data directory, and to undo the edits of a file from before the playbook. text is the new file."""
    path, present = "/etc/default/" + daemon, cluster.configured(host, daemon)
    managed = host.state.text(path).startswith(settings.HEADER)
    if not managed and (problems := cluster.reader.problems(daemon, host.state.text(path))):
        raise Refusal(f"{path} on {host.name} has mistakes, so the playbook cannot tell which settings you intend: {'; '.join(problems)}")

    data_path = variable(daemon, "data-path")
    if present.get(data_path) != cluster.reader.values(daemon, text).get(data_path):
        raise Refusal(f"{host.name} has its data in {present.get(data_path)}, and the playbook moves no data; "
                      f"give --data-path the same value in {path} and in nsqraft_{daemon}.args")
    if managed:
        return

    changed = _changed(cluster, host, daemon, text)
    archive = "admin" if daemon == "nsqadmin" else host.name
    originals = cluster.recipe_files(path, archive)
    if changed and not originals:
        raise Refusal(f"{path} on {host.name} differs from the playbook's in {', '.join(changed)}. Restore config/{archive}.tar "
                      f"of configure.sh, which shows whether these are your edits, or put the values that you want in nsqraft_{daemon}")
    if edits := [name for name in changed if present.get(name) != cluster.reader.values(daemon, originals[0]).get(name)]:
        raise Refusal(f"{path} on {host.name} has its own values for {', '.join(edits)}; put them in nsqraft_{daemon}, "
                      'with "" for a variable that you have removed, or undo the edits in that file')
