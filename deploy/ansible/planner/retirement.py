"""Plans and records the retirement of a host."""

from __future__ import annotations

import json
from dataclasses import dataclass

from authority import Authority
from cluster import Cluster
from inventory import CLUSTER_DAEMONS, GROUPS, MINIMUM_HOSTS
from package import run
from refusal import Refusal

# nsqctl's exit code if a daemon has not responded, or a failover continues in the background.
INCOMPLETE = 4


@dataclass(frozen=True)
class Retirement:
    """The steps that remain."""

    drain: bool = False
    member: str = ""  # the ID to remove from the cluster
    stop_member: bool = False


def plan(cluster: Cluster, name: str, selected: bool) -> Retirement:
    """selected says whether the host is in the play. A lost host is, but has not been inspected."""
    if name in Authority.retired_hosts(cluster.authority.directory):
        return Retirement()
    daemons = _daemons(cluster, name)
    if not daemons or not selected:
        raise Refusal(f"'{name}' is not among the selected members and nsqds; use -e nsqraft_retire=HOST, with a host of the inventory")
    for daemon in daemons:
        if len(cluster.inventory.groups[daemon]) <= MINIMUM_HOSTS:
            raise Refusal(f"the group {GROUPS[daemon]} needs {MINIMUM_HOSTS} hosts without {name}; first add another host")

    member = ""
    if "nsqlookupd" in daemons:
        own = f"n{cluster.topology.numbers['nsqlookupd'][name]}"
        members = json.loads(run(*cluster.nsqctl(), "cluster", "members", "--output=json").stdout)
        member = own if any(m["id"] == own for m in members) else ""

    host = cluster.inventory.hosts.get(name)
    if not host:
        _require_lost(cluster, name)
        return Retirement(member=member)
    nsqd = host.state.units["nsqd"]
    return Retirement("nsqd" in daemons and (nsqd.enabled or nsqd.running), member, "nsqlookupd" in daemons and host.state.installed("nsqraft"))


def record(cluster: Cluster, name: str) -> None:
    if name not in Authority.retired_hosts(cluster.authority.directory):
        cluster.authority.retire(name, [cluster.topology.certificate(daemon, name) for daemon in _daemons(cluster, name)])


def fail_over(cluster: Cluster, name: str) -> None:
    """Makes the replica deliver the messages of a lost nsqd. After a graceful stop, it would wait for the stop delay."""
    def awaited() -> bool:
        copies = json.loads(run(*cluster.nsqctl(), "nsqd", "replication", "--output=json", allow=INCOMPLETE).stdout) or []
        return any(c["owner"] == name + ":4151" and c["keeper"] and not c["connected"] and not c.get("importing") for c in copies)

    try:
        if awaited():
            run(*cluster.nsqctl(), "nsqd", "failover", name + ":4151", "--yes", allow=INCOMPLETE)
    except Refusal:
        if awaited():  # otherwise the automatic failover was faster
            raise


def _daemons(cluster: Cluster, name: str) -> list[str]:
    return [daemon for daemon in CLUSTER_DAEMONS if name in cluster.inventory.groups[daemon]]


def _require_lost(cluster: Cluster, name: str) -> None:
    nsqds = json.loads(run(*cluster.nsqctl(), "nsqd", "ls", "--output=json", allow=INCOMPLETE).stdout)
    if any(n["node"] == name + ":4151" and n["state"] == "up" for n in nsqds):
        raise Refusal(f"the nsqd of {name} is running; omit nsqraft_lost, so that it hands its messages over")
