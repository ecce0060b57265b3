"""Issues the certificates, and plans the changes that bring each host to the state of the inventory."""

from __future__ import annotations

import shlex
from dataclasses import dataclass, field
from pathlib import Path

import access
import daemons
import services
from authority import LOOPBACK
from cluster import Cluster
from daemons import DaemonPlan
from inventory import CLUSTER_DAEMONS, GROUPS, Host
from staging import Copy, Staging, Wanted

ROLES = {"nsqlookupd": "member", "nsqd": "nsqd"}


@dataclass(frozen=True)
class ServiceAction:
    name: str
    state: str  # for Ansible's systemd module
    enable: bool


@dataclass
class HostPlan:
    """The changes to one host. plays/apply.yml determines their order."""

    new: bool = False  # it lacks /etc/nsq
    install: bool = False
    certificates: list[Copy] = field(default_factory=list)
    users: list[Copy] = field(default_factory=list)
    reload: list[str] = field(default_factory=list)
    packages: list[str] = field(default_factory=list)
    client_directories: list[str] = field(default_factory=list)
    clients: list[Copy] = field(default_factory=list)
    services: list[ServiceAction] = field(default_factory=list)
    records: list[Copy] = field(default_factory=list)
    trust: list[Copy] = field(default_factory=list)
    daemons: dict[str, DaemonPlan] = field(default_factory=dict)
    changes: list[str] = field(default_factory=list)  # for the operator
    warnings: list[str] = field(default_factory=list)


def complete_authority(cluster: Cluster) -> None:
    """Saves the certificates that only the hosts have, and extends each revocation to all certificates of its name."""
    for host in cluster.inventory.hosts.values():
        cluster.authority.collect(host.name, [file.text for path, file in host.state.files.items() if not path.endswith("ca.pem")])
    cluster.authority.complete_revocations()


def issue_certificates(cluster: Cluster) -> None:
    authority = cluster.authority
    authority.create()
    authority.record_versions()
    if cluster.is_new:
        authority.policies_pending.touch()
    complete_authority(cluster)

    for name, role in (("operator", "admin"), ("nsqadmin", "admin"), ("prometheus", "viewer")):
        authority.provide(name, [], ["--role=" + role])
    for daemon, role in ROLES.items():
        for host in cluster.topology.hosts(daemon):
            authority.provide(cluster.topology.certificate(daemon, host), [host, *LOOPBACK[daemon]], ["--role=" + role])
    for name, application in cluster.inventory.applications.items():
        authority.provide(name, [], ["--publish=" + ",".join(application.publish), "--subscribe=" + ",".join(application.subscribe)])
    authority.record_versions()


def warnings(cluster: Cluster, hosts: dict[str, HostPlan]) -> list[str]:
    """Returns the warnings about the whole cluster."""
    inventory = cluster.inventory
    found = sorted({f"this run will {loss}" for host in inventory.hosts.values()
                    for lost in access.losses(cluster.authority, host).values() for loss in lost})

    if inventory.excluded and (cluster.authority.changes or any(plan.trust or plan.users for plan in hosts.values())):
        found.append(f"--limit excludes {', '.join(inventory.excluded)}. An excluded host keeps its old certificates and permissions, "
                     "and accepts revoked certificates. As soon as it is reachable, run the playbook without --limit")

    if cluster.authority.policies_pending.exists() and inventory.alertmanagers is None:
        found.append("no alert reaches anyone until you install an Alertmanager, and name it in nsqraft_alertmanagers")
    return found


def plan_host(cluster: Cluster, staging: Staging, host: Host) -> HostPlan:
    state = host.state
    plan = HostPlan(new=not any(path.startswith("/etc/nsq/") for path in state.files))
    plan.install = bool(host.daemons) and (not state.installed("nsqraft") or state.build != cluster.package.build)
    plan.daemons = {daemon: daemons.plan(cluster, staging, host, daemon, plan.install) for daemon in GROUPS}
    plan.trust = staging.copies(state, [Wanted("/etc/nsq/ca.pem", cluster.authority.read("ca.pem"), mode="0644")])
    _plan_credentials(cluster, staging, host, plan)
    _plan_clients(cluster, staging, host, plan)
    if any(daemon in CLUSTER_DAEMONS for daemon in host.daemons) and not state.installed("nftables"):
        plan.packages.append("nftables")  # for drill.sh; Debian does not enable its service

    if plan.install:
        plan.changes.append(f"install {cluster.package.path.name}")
    plan.changes += ["install " + name for name in plan.packages]
    plan.changes += ["write " + copy.path for copy in plan.certificates + plan.users + plan.clients + plan.trust + plan.records]
    plan.changes += ["reload " + service.name for service in plan.services]
    plan.changes += [daemon.reason for daemon in plan.daemons.values() if daemon.reason]
    plan.warnings += [warning for daemon in host.daemons for warning in daemons.warnings(cluster, host, daemon)]
    return plan


def _key_pair(cluster: Cluster, name: str, owner: str) -> list[Wanted]:
    authority = cluster.authority
    return [Wanted("/etc/nsq/" + file, authority.read(file), owner, source=authority.directory / file) for file in (name + ".key", name + ".pem")]


def _plan_credentials(cluster: Cluster, staging: Staging, host: Host, plan: HostPlan) -> None:
    if not host.daemons:
        return
    serving = [daemon for daemon in host.daemons if daemon in CLUSTER_DAEMONS]
    names = [cluster.topology.certificate(daemon, host.name) for daemon in serving]
    files = [file for name in names for file in _key_pair(cluster, name, "nsq")]
    if "nsqadmin" in host.daemons:
        files += _key_pair(cluster, "nsqadmin", "nsq") + _key_pair(cluster, "operator", "root")
        names.insert(0, "operator")

    variables = cluster.nsqctl_settings(Path("/etc/nsq/ca.pem"), Path("/etc/nsq", names[0]))
    files.append(Wanted("/etc/nsq/nsqctl.env", "".join(f"export {name}={shlex.quote(value)}\n" for name, value in variables.items())))
    plan.certificates = staging.copies(host.state, files)

    if serving:
        users = staging.copies(host.state, [Wanted("/etc/nsq/users.toml", cluster.authority.read("users.toml"), "nsq")])
        if "/etc/nsq/users.toml" in host.state.files:
            plan.users = users
        else:
            plan.certificates += users

    # The daemons notice changed files by themselves, but the following steps must not wait for that.
    if plan.certificates or plan.users:
        plan.reload = [daemon for daemon in serving if host.state.units[daemon].running]


def _plan_clients(cluster: Cluster, staging: Staging, host: Host, plan: HostPlan) -> None:
    state = host.state
    for name in host.runs:
        copies = staging.copies(state, _key_pair(cluster, name, cluster.inventory.applications[name].owner))
        plan.clients += copies
        present = state.files.get(f"/etc/nsq/{name}.pem")
        if copies and present:
            plan.warnings.append(f"the certificate of {name} changes in this run; then restart that application unless it reloads its certificate")
        if present and cluster.authority.has_revoked(present.text):
            plan.warnings.append(f"the certificate that {name} uses is revoked; that application cannot connect until it has loaded the new one")

    for service in services.of(cluster, host):
        unit = state.units[service.name]
        copies, record = staging.copies(state, service.files), staging.copies(state, [service.record()])
        plan.clients += copies
        plan.records += record
        plan.warnings += service.warnings
        if copies:
            plan.client_directories += service.directories
        if not state.installed(service.name):
            plan.packages.append(service.name)

        if service.managed and (copies or record or not unit.running or not unit.enabled):
            # A signal would end a Prometheus that its package has only just started. A restart would keep the alerts
            # of a retired host firing, because Prometheus then does not mark its series as stale.
            reload = service.name == "haproxy" or unit.running
            plan.services.append(ServiceAction(service.name, "reloaded" if reload else "restarted", True))
        elif service.uses_files and unit.running and (copies or record):
            plan.services.append(ServiceAction(service.name, "reloaded", False))
