"""The planner of the playbook. It runs on the control host, and changes no other host's files or daemons.

It reads the request of plays/tasks/planner.yml from standard input, and prints the plan as JSON. If it
refuses the request, it prints the reason to standard error and exits with 1.
"""

from __future__ import annotations

import dataclasses
import fcntl
import json
import os
import shutil
import signal
import sys
import tempfile
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import converge
import inventory
import retirement
import state
from authority import Authority
from cluster import Cluster
from converge import HostPlan
from package import Package, run
from reader import Reader
from refusal import Refusal
from retirement import Retirement
from staging import Staging


@dataclass
class Plan:
    package: str
    nsqctl: list[str]
    members: int
    nsqds: int
    hosts: dict[str, HostPlan]  # without the retired and lost ones
    control_host: str  # the name of the host that runs the playbook, if the inventory has it
    changes: list[str] = field(default_factory=list)  # to the CA's directory
    warnings: list[str] = field(default_factory=list)
    set_policies: bool = False
    retirement: Retirement = Retirement()


def describe(cluster: Cluster) -> Plan:
    """Returns a plan without changes."""
    groups = cluster.inventory.groups
    hosts = {name: HostPlan() for name in cluster.inventory.hosts}
    own = [host.name for host in cluster.inventory.hosts.values() if host.daemons and host.state.machine == state.own_machine()]
    return Plan(str(cluster.package.path), cluster.nsqctl(), len(groups["nsqlookupd"]), len(groups["nsqd"]), hosts, own[0] if own else "")


def plan_changes(cluster: Cluster, scratch: Path) -> Plan:
    """Updates the CA's directory, and returns the changes to the hosts."""
    plan = describe(cluster)
    converge.issue_certificates(cluster)
    plan.hosts = {name: converge.plan_host(cluster, Staging(scratch), host) for name, host in cluster.inventory.hosts.items()}
    plan.set_policies = cluster.authority.policies_pending.exists()
    plan.changes = cluster.authority.changes + ["set the default policies"] * plan.set_policies
    plan.warnings = converge.warnings(cluster, plan.hosts)
    return plan


def rehearse(load: Callable[[Path], Cluster], tls: Path, scratch: Path) -> Plan:
    """Plans on a copy of the CA's directory, which finds every refusal before that directory changes."""
    with tempfile.TemporaryDirectory(dir=scratch) as directory:
        copy = Path(directory, "tls")
        if tls.exists():
            shutil.copytree(tls, copy)
        try:
            return plan_changes(load(copy), scratch)
        except Refusal as refusal:
            raise Refusal(str(refusal).replace(str(copy), str(tls))) from None


def set_policies(cluster: Cluster) -> None:
    """Runs policies.sh, unless the operator has set a policy since an interrupted run."""
    policies = json.loads(run(*cluster.nsqctl(), "policy", "ls", "--output=json").stdout)
    if all(policy["topic"] == "dead-letters" for policy in policies):  # the script's first command
        path = f"{cluster.package.nsqctl.parent}:{os.environ['PATH']}"
        run("sh", cluster.package.production / "policies.sh", environment=cluster.operator_settings() | {"PATH": path})
    cluster.authority.policies_pending.unlink(missing_ok=True)


def answer(request: dict[str, Any]) -> Plan:
    directory, scratch = Path(request["directory"]), Path(request["scratch"])
    tls = directory / "tls"
    hosts = inventory.parse(request, Authority.retired_hosts(tls))
    package = Package(hosts.package, scratch)
    reader = Reader(package.nsqctl, scratch)

    def load(path: Path) -> Cluster:
        return Cluster(hosts, package, reader, Authority(path, package), directory)

    operation = request["operation"]
    if operation in ("converge", "check-retirement"):
        trial = rehearse(load, tls, scratch)
        if operation == "converge":
            return trial if request["check"] else plan_changes(load(tls), scratch)

    cluster = load(tls)
    plan = describe(cluster)
    if operation == "check-retirement":
        name = request["retiring"]
        plan.retirement = retirement.plan(cluster, name, any(host["name"] == name for host in request["hosts"]))
    elif operation == "record-retirement":
        if request["retiring"] not in hosts.hosts:
            retirement.fail_over(cluster, request["retiring"])
        converge.complete_authority(cluster)
        retirement.record(cluster, request["retiring"])
    elif operation == "set-policies":
        set_policies(cluster)
    return plan


def main() -> None:
    os.umask(0o077)
    for number in (signal.SIGHUP, signal.SIGTERM):
        signal.signal(number, lambda *_: sys.exit("the planner was interrupted"))  # so that it removes its copy of the keys
    request = json.load(sys.stdin)
    try:
        fcntl.flock(os.open(request["directory"], os.O_RDONLY), fcntl.LOCK_EX)
        json.dump(dataclasses.asdict(answer(request)), sys.stdout)
    except (Refusal, OSError) as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
