"""Plans the files of HAProxy and Prometheus, and leaves the operator's own configuration alone."""

from __future__ import annotations

import json
import re
from dataclasses import dataclass, field

from authority import Bundle
from cluster import Cluster
from inventory import Host
from staging import Wanted, digest


@dataclass
class Service:
    name: str
    files: list[Wanted]
    managed: bool  # the playbook owns its configuration
    uses_files: bool  # its configuration refers to the playbook's certificate
    directories: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)

    def record(self) -> Wanted:
        """Returns the file that shows which files the running service has loaded."""
        return Wanted(f"/etc/nsq/{self.name}.applied", digest("".join(file.text for file in self.files)) + "\n")


def of(cluster: Cluster, host: Host) -> list[Service]:
    services = []
    if publishers := [name for name in host.runs if cluster.inventory.applications[name].publish]:
        services.append(_haproxy(cluster, host, publishers[0]))
    if "nsqadmin" in host.daemons:
        services.append(_prometheus(cluster, host))
    return services


def _haproxy(cluster: Cluster, host: Host, application: str) -> Service:
    path, combined = "/etc/haproxy/haproxy.cfg", cluster.authority.combined(application)
    files = [
        Wanted("/etc/haproxy/nsq-ca.pem", cluster.authority.read("ca.pem")),
        Wanted("/etc/haproxy/nsq-client.pem", combined.read_text(), source=combined),
    ]
    service = Service("haproxy", files, _replaceable(cluster, host, path), "nsq-client.pem" in host.state.text(path))
    _add(service, cluster, host, path, cluster.topology.render((cluster.package.production / "haproxy-tls.cfg").read_text()))
    return service


def _prometheus(cluster: Cluster, host: Host) -> Service:
    directory, credentials = "/etc/prometheus", ["ca.pem", "prometheus.key", "prometheus.pem"]
    configuration = host.state.text(directory + "/prometheus.yml")
    service = Service("prometheus", [], _replaceable(cluster, host, directory + "/prometheus.yml"), "prometheus.pem" in configuration)

    # The recipe's file names are common ones, so the operator may use them for other certificates.
    theirs = Bundle(host.state.text(directory + "/ca.pem"))
    ours = any(theirs.contains(ca) for ca in cluster.authority.bundle().cas)
    if not ours and any(f"{directory}/{name}" in host.state.files for name in credentials):
        directory += "/nsqraft"
        service.managed = False
        service.directories.append(directory)
        service.warnings.append(f"/etc/prometheus has your own certificates; merge the configuration in {directory} into yours")

    authority = cluster.authority
    service.files += [Wanted(f"{directory}/{name}", authority.read(name), "prometheus", source=authority.directory / name) for name in credentials]
    template = (cluster.package.production / "prometheus.yml").read_text()
    text = cluster.topology.render(template)
    if cluster.inventory.alertmanagers is not None:
        text = text.replace('["localhost:9093"]', json.dumps(cluster.inventory.alertmanagers))
    if service.managed:
        dropped = [target for target in _alertmanagers(configuration) if target not in _alertmanagers(text)]
        service.warnings += [f"Prometheus stops sending alerts to {target}, because nsqraft_alertmanagers lacks it" for target in dropped]

    _add(service, cluster, host, directory + "/alerts.yaml", (cluster.package.production / "alerts.yaml").read_text())
    _add(service, cluster, host, directory + "/prometheus.yml", text)
    return service


def _alertmanagers(configuration: str) -> list[str]:
    """Returns the Alertmanagers in a prometheus.yml that the playbook has written."""
    targets = re.search(r"(?s)alertmanagers:.*?targets: \[(.*?)\]\n", configuration)
    return re.findall(r'"(.*?)"', targets[1]) if targets else []


def _add(service: Service, cluster: Cluster, host: Host, path: str, text: str) -> None:
    if not _replaceable(cluster, host, path):
        service.warnings.append(f"{path} is your own, and is not changed; merge {path}.nsqraft into it")
        path += ".nsqraft"
    service.files.append(Wanted(path, _signed(text), mode="0644"))


def _signed(text: str) -> str:
    return f"# Written by the nsqraft playbook, which stops updating this file if you edit it. Checksum: {digest(text)}\n{text}"


def _replaceable(cluster: Cluster, host: Host, path: str) -> bool:
    """Reports whether the file is absent, or is as Debian, the playbook or configure.sh wrote it."""
    file = host.state.files.get(path)
    return not file or file.pristine or file.text == _signed(file.text.partition("\n")[2]) or file.text in cluster.recipe_files(path)
