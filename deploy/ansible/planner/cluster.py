"""Relates the inventory to the CA's directory and the hosts, and refuses what would damage the cluster."""

from __future__ import annotations

import re
import shlex
import tarfile
from pathlib import Path

import access
from access import AuthFile
from authority import Authority, Bundle
from inventory import CLUSTER_DAEMONS, GROUPS, Host, Inventory
from package import Package
from reader import Reader
from refusal import Refusal
from settings import CERTIFICATE_PREFIXES, Topology


class Cluster:
    """A cluster that has passed the checks. Creating one changes nothing."""

    def __init__(self, inventory: Inventory, package: Package, reader: Reader, authority: Authority, directory: Path) -> None:
        self.inventory = inventory
        self.package = package
        self.reader = reader
        self.authority = authority
        self._archives = sorted(directory.glob("config/*.tar"))

        in_use = [host for daemon in CLUSTER_DAEMONS for host in inventory.units(daemon) if host.state.units[daemon].in_use]
        inspected = all(name in inventory.hosts for daemon in CLUSTER_DAEMONS for name in inventory.groups[daemon])
        self.is_new = inspected and not in_use

        self._check_machines()
        for host in inventory.hosts.values():
            self._check_package(host)
            self._check_groups(host)
        package.require_own_planner()
        self._check_authority(directory / "tls")
        self._check_renamed_hosts(directory / "tls")
        self.added: list[str] = []  # the hosts that have no number yet
        self.topology = Topology({daemon: self._number(daemon) for daemon in CLUSTER_DAEMONS})

    def nsqctl_settings(self, ca: Path, identity: Path) -> dict[str, str]:
        """Returns the variables that make nsqctl present identity.pem."""
        return {
            "NSQ_LOOKUPD_HTTP_ADDRESSES": ",".join(f"https://{host}:4161" for host in self.topology.hosts("nsqlookupd")),
            "NSQ_TLS_ROOT_CA_FILE": str(ca),
            "NSQ_TLS_CERT": f"{identity}.pem",
            "NSQ_TLS_KEY": f"{identity}.key",
        }

    def operator_settings(self) -> dict[str, str]:
        return self.nsqctl_settings(self.authority.directory / "ca.pem", self.authority.directory / "operator")

    def nsqctl(self) -> list[str]:
        """Returns the command that runs nsqctl as the operator, on the control host."""
        return ["env", *(f"{name}={value}" for name, value in self.operator_settings().items()), str(self.package.nsqctl)]

    def configured(self, host: Host, daemon: str) -> dict[str, str]:
        """Returns the effective settings in a host's file in /etc/default."""
        try:
            return self.reader.values(daemon, host.state.text("/etc/default/" + daemon))
        except Refusal as refusal:
            raise Refusal(f"{host.name}: {refusal}") from None

    def members_are_empty(self) -> bool:
        """Reports whether all members are known to be stopped and without data, so that there is no cluster to join."""
        def empty(host: Host) -> bool:
            unit, path = host.state.units["nsqlookupd"], "NSQLOOKUPD_DATA_PATH"
            if unit.running or unit.has_data:
                return False
            # The inspection does not see the data in another directory.
            return self.configured(host, "nsqlookupd").get(path) == self.reader.values("nsqlookupd", "").get(path)

        members = self.inventory.units("nsqlookupd")
        return self.is_new or (len(members) == len(self.inventory.groups["nsqlookupd"]) and all(map(empty, members)))

    def recipe_files(self, path: str, archive: str = "") -> list[str]:
        """Returns the versions of a file that configure.sh has written, optionally only to one archive."""
        texts = []
        for file in self._archives:
            if archive in ("", file.stem):
                with tarfile.open(file) as tar:
                    member = tar.extractfile(path[1:]) if path[1:] in tar.getnames() else None
                    texts += [member.read().decode()] if member else []
        return texts

    def _check_machines(self) -> None:
        """Refuses two names for one machine, which would overwrite each other's files."""
        seen: dict[str, Host] = {}
        for host in sorted(self.inventory.hosts.values(), key=lambda host: not set(host.daemons) & set(CLUSTER_DAEMONS)):
            if host.daemons and (first := seen.setdefault(host.state.machine, host)) is not host:
                raise Refusal(f"{host.name} and {first.name} are the same machine; "
                              f"in the group {GROUPS[host.daemons[0]]}, replace {host.name} with {first.name}")

    def _check_package(self, host: Host) -> None:
        if not host.daemons:
            return
        version = host.state.packages.get("nsqraft", {}).get("version")
        if version and self.package.older_than(version):
            raise Refusal(f"{host.name} has version {version}, and the playbook does not downgrade it to {self.package.version}")
        if host.state.architecture != self.package.architecture:
            raise Refusal(f"{host.name} is {host.state.architecture}, but the package is for {self.package.architecture}")

    @staticmethod
    def _check_groups(host: Host) -> None:
        for daemon in CLUSTER_DAEMONS:
            if host.daemons and daemon not in host.daemons and host.state.units[daemon].running:
                fix = "add it to that group"
                if host.name == "localhost":
                    fix = "in the group nsq_admin, replace localhost with the name that it has in that group"
                raise Refusal(f"{host.name} runs {daemon}, but is not in the group {GROUPS[daemon]}; {fix}")

    def _check_authority(self, directory: Path) -> None:
        self.authority.require_plain_files()
        trusting = [host for host in self.inventory.hosts.values() if "/etc/nsq/ca.pem" in host.state.files]
        if not self.authority.exists():
            if trusting or not self.is_new:
                raise Refusal(f"{directory} has no CA, but the hosts may belong to a cluster; restore that directory from its backup. "
                              "For a new cluster, use unconfigured hosts and no --limit")
            return
        if not self.is_new and not (self.authority.directory / "users.toml").exists():
            raise Refusal(f"{directory} has no users.toml; copy /etc/nsq/users.toml from a member")

        own = self.authority.bundle()
        for host in trusting:
            theirs = Bundle(host.state.text("/etc/nsq/ca.pem"))
            if not theirs.contains(own.cas[0]):
                raise Refusal(f"{host.name} does not trust the CA in {directory}; use the directory of that host's cluster")
            if theirs.revoked(own.cas) - own.revoked(own.cas):
                raise Refusal(f"{host.name} has revocations that {directory}/ca.pem lacks; replace that file with the host's /etc/nsq/ca.pem")
        if not self.is_new:
            access.require_current(self.authority, trusting, str(directory))

    def _missing_hosts(self, daemon: str) -> list[str]:
        """Returns the hosts that have a certificate for daemon, but are neither in its group nor retired."""
        known = self.authority.numbers(CERTIFICATE_PREFIXES[daemon])
        return sorted(set(known) - set(self.inventory.groups[daemon]) - Authority.retired_hosts(self.authority.directory))

    def _check_renamed_hosts(self, directory: Path) -> None:
        """Refuses to rebuild a cluster under new names until the operator confirms that the old hosts are lost.

        The directory may instead belong to a running cluster. retire.yml is no alternative, because it needs the members.
        """
        listed = {name for names in self.inventory.groups.values() for name in names} | set(self.inventory.hosts)
        lost = sorted({name for daemon in CLUSTER_DAEMONS for name in self._missing_hosts(daemon)} - listed)
        if lost and self.members_are_empty():
            retired = directory / "retired"
            raise Refusal(f"no member has data, and {directory} belongs to a cluster with other hosts: {', '.join(lost)}. "
                          "For a separate cluster, use another directory. If those hosts are permanently lost, "
                          f"run: mkdir -p {shlex.quote(str(retired))} && touch {shlex.join(str(retired / name) for name in lost)}")

    def _number(self, daemon: str) -> dict[str, int]:
        """Returns the number of each host of daemon. A host keeps its number, whatever the inventory's order."""
        names, prefix = self.inventory.groups[daemon], CERTIFICATE_PREFIXES[daemon]
        known = self.authority.numbers(prefix)
        for name in self._missing_hosts(daemon):
            raise Refusal(f"{name} has the certificate {prefix}{known[name]}, but is missing from the group {GROUPS[daemon]}; "
                          "add it again. Only retire.yml removes a host")

        for host in self.inventory.units(daemon):
            if host.state.units[daemon].in_use:
                number = self._configured_number(host, daemon)
                if known.setdefault(host.name, number) != number or list(known.values()).count(number) > 1:
                    raise Refusal(f"{host.name} uses the certificate {prefix}{number}, which was issued to another host")

        retired = self._check_users(daemon, set(known.values()))
        for name in names:
            if name not in known:
                if name not in self.inventory.hosts:
                    raise Refusal(f"{name} is new, but --limit excludes it")
                known[name] = max([0, *known.values(), *retired]) + 1
                self.added.append(name)
        return {name: known[name] for name in names}

    def _check_users(self, daemon: str, numbers: set[int]) -> list[int]:
        """Refuses an inventory and a tls/ from before a host was added. Returns the numbers of the retired hosts."""
        if self.is_new:
            return []
        prefix, retired = CERTIFICATE_PREFIXES[daemon], []
        for user in AuthFile.parse(self.authority.read("users.toml")).users:
            match = re.fullmatch(rf"{prefix}([1-9]\d*)", user)
            if match and user in self.authority.retired_names():
                retired.append(int(match[1]))
            elif match and int(match[1]) not in numbers:
                raise Refusal(f"tls/users.toml has the user {user}, but no host in the group {GROUPS[daemon]} has that certificate; "
                              f"add its host to the inventory. If that host is retired or lost, write {user} into the file tls/retired/OLD-HOST")
        return retired

    def _configured_number(self, host: Host, daemon: str) -> int:
        variables = self.configured(host, daemon)
        match = re.fullmatch(rf"/etc/nsq/{CERTIFICATE_PREFIXES[daemon]}([1-9]\d*)\.pem", variables.get(daemon.upper() + "_TLS_CERT", ""))
        if not match:
            raise Refusal(f"{host.name} has an {daemon} that neither the playbook nor configure.sh has set up; "
                          f"the playbook requires an unused host, or the certificate /etc/nsq/{CERTIFICATE_PREFIXES[daemon]}NUMBER.pem")
        return int(match[1])
