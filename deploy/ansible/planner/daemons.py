"""Decides the settings of each daemon, and whether it needs a start or a restart."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import Literal

import settings
from cluster import Cluster
from inventory import Host
from package import run
from refusal import Refusal
from staging import Copy, Staging, Wanted

# The certificates, the proxies and the gate depend on these settings.
FIXED = r"NSQ(D|LOOKUPD)_(BROADCAST_\w+|(TCP|HTTP|HTTPS|RAFT|LOOKUPD_TCP)_ADDRESS|(RAFT_)?TLS_(CERT|KEY|CA|ROOT_CA_FILE)|AUTH_FILE)" \
    r"|NSQLOOKUPD_(NODE_ID|INITIAL_CLUSTER|JOIN)"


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
    wanted = _variables(cluster, host, daemon)
    text = settings.write(wanted)
    _validate(cluster, staging, host, daemon, text)
    if unit.in_use:
        _protect_existing_settings(cluster, host, daemon, wanted)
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


def _variables(cluster: Cluster, host: Host, daemon: str) -> dict[str, str]:
    for name in settings.effective(daemon, host.settings[daemon]):
        if re.fullmatch(FIXED, name):
            raise Refusal(f"nsqraft_{daemon} of {host.name} sets {name}, which the playbook determines")

    template = (cluster.package.production / f"{daemon}.default").read_text()
    variables = settings.parse(cluster.topology.render(template, daemon, host.name))
    if daemon == "nsqlookupd" and not _has_initial_members(cluster, variables["NSQLOOKUPD_INITIAL_CLUSTER"]):
        del variables["NSQLOOKUPD_INITIAL_CLUSTER"]
        variables["NSQLOOKUPD_JOIN"] = ",".join(name + ":4162" for name in cluster.topology.hosts(daemon))
    return variables | host.settings[daemon]


def _has_initial_members(cluster: Cluster, initial: str) -> bool:
    """Reports whether the members are those that formed the cluster. Later ones can only use --join."""
    def configured(host: Host) -> str:
        variables = settings.effective("nsqlookupd", settings.parse(host.state.text("/etc/default/nsqlookupd")))
        return variables.get("NSQLOOKUPD_INITIAL_CLUSTER", "")

    lists = {configured(host) for host in cluster.inventory.units("nsqlookupd") if host.state.units["nsqlookupd"].in_use}
    return cluster.is_new or lists == {initial}


def _validate(cluster: Cluster, staging: Staging, host: Host, daemon: str, text: str) -> None:
    if not host.settings[daemon]:
        return
    # The configuration file is on the host.
    file = staging.write(re.sub(r"(?m)^NSQ[A-Z]+_CONFIG=.*\n", "", text))
    try:
        run(cluster.package.nsqctl, "config", "check", "--app=" + daemon, file)
    except Refusal as refusal:
        problems = [re.sub(r"^line \d+: ", "", line) for line in str(refusal).splitlines() if not line.startswith(("nsqctl", "hint:"))]
        raise Refusal(f"nsqraft_{daemon} of {host.name}: {'; '.join(problems)}") from None


def _protect_existing_settings(cluster: Cluster, host: Host, daemon: str, variables: dict[str, str]) -> None:
    """Refuses to move a data directory, and to drop the edits of a file from before the playbook."""
    path = "/etc/default/" + daemon
    text = host.state.text(path)
    present, wanted = settings.effective(daemon, settings.parse(text)), settings.effective(daemon, variables)

    data_path = daemon.upper() + "_DATA_PATH"
    if present.get(data_path) != wanted.get(data_path):
        raise Refusal(f"{host.name} has its data in {present.get(data_path, '/var/lib/' + daemon)}, and the playbook moves no data; "
                      f"give --data-path the same value in {path} and in nsqraft_{daemon}.args")
    if text.startswith(settings.HEADER):
        return

    originals = cluster.recipe_files(path, "admin" if daemon == "nsqadmin" else host.name)
    original = settings.effective(daemon, settings.parse(originals[0])) if originals else {}
    chosen = settings.effective(daemon, host.settings[daemon])
    edits = [name for name, value in present.items() if value not in (original.get(name), wanted.get(name)) and name not in chosen]
    if edits:
        raise Refusal(f"{path} on {host.name} has its own values for {', '.join(edits)}; "
                      f"put them in nsqraft_{daemon}, or remove them from that file")
