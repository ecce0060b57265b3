"""An Ansible module that reports the state of a host to the planner. It changes nothing."""

from __future__ import annotations

import glob
import hashlib
import http.client
import os
import pwd
import re
import subprocess
from typing import TypedDict

from ansible.module_utils.basic import AnsibleModule

DOCUMENTATION = """
module: nsqraft_state
short_description: Report the nsqraft package, daemons and files of a host
description: The result contains the daemons' settings, which may be secret.
author: nsqraft developers
options: {}
"""

PATTERNS = ["/etc/nsq/*", "/etc/default/nsq*", "/etc/haproxy/*", "/etc/prometheus/*", "/etc/prometheus/nsqraft/*"]
# The planner needs the text of these files, and the certificates in the others. Keys never leave the host.
READABLE = {"nsqd", "nsqlookupd", "nsqadmin", "ca.pem", "users.toml", "haproxy.cfg", "prometheus.yml", "alerts.yaml"}
HTTP_PORTS = {"nsqd": 4151, "nsqlookupd": 4161}


class File(TypedDict):
    sha256: str
    owner: str
    mode: str
    text: str
    pristine: bool


class Unit(TypedDict):
    enabled: bool
    running: bool
    ready: bool
    replaced: bool
    has_data: bool
    environment: dict[str, str]


def output(*command: str) -> str:
    """Returns the standard output of a command, also if it fails."""
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout


def read(path: str) -> bytes:
    with open(path, "rb") as file:
        return file.read()


def packages() -> dict[str, dict[str, str]]:
    names = ["nsqraft", "haproxy", "prometheus", "nftables"]
    listing = output("dpkg-query", "--show", "--showformat=${Package} ${db:Status-Status} ${Version}\n", *names)
    rows = [line.split() for line in listing.splitlines()]
    return {row[0]: {"status": row[1], "version": row[2]} for row in rows if len(row) == 3}


def public_text(path: str, content: bytes) -> str:
    text = content.decode(errors="replace")
    if os.path.basename(path) in READABLE:
        return text
    return "".join(re.findall(r"-----BEGIN CERTIFICATE-----[\w+/=\s]+-----END CERTIFICATE-----\s*", text)[:1])


def files() -> dict[str, File]:
    conffiles = output("dpkg-query", "--show", "--showformat=${Conffiles}\n", "haproxy", "prometheus")
    shipped = {tuple(line.split()[:2]) for line in conffiles.splitlines()}
    owners = {user.pw_uid: user.pw_name for user in pwd.getpwall()}

    found: dict[str, File] = {}
    for path in filter(os.path.isfile, (path for pattern in PATTERNS for path in glob.glob(pattern))):
        content, status = read(path), os.stat(path)
        found[path] = {
            "sha256": hashlib.sha256(content).hexdigest(),
            "owner": owners.get(status.st_uid, str(status.st_uid)),
            "mode": f"{status.st_mode & 0o7777:04o}",
            "text": public_text(path, content),
            "pristine": (path, hashlib.md5(content, usedforsecurity=False).hexdigest()) in shipped,
        }
    return found


def ready(port: int) -> bool:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=5)
    try:
        connection.request("GET", "/readyz")
        return connection.getresponse().status == 200
    except (OSError, http.client.HTTPException):
        return False
    finally:
        connection.close()


def unit(name: str) -> Unit:
    shown = output("systemctl", "show", "--property=MainPID,UnitFileState,Environment", name)
    properties = dict(line.split("=", 1) for line in shown.splitlines())
    state: Unit = {
        "enabled": properties.get("UnitFileState") == "enabled",
        "running": properties.get("MainPID", "0") != "0",
        "ready": False,
        "replaced": False,
        "has_data": any(not path.endswith("/lost+found") for path in glob.glob(f"/var/lib/{name}/*")),
        "environment": {},
    }
    if not state["running"] or not name.startswith("nsq"):
        return state

    # The process, and not a file, shows whether an interrupted run still owes it a restart.
    process = "/proc/" + properties["MainPID"]
    try:
        state["replaced"] = not os.path.exists(f"/usr/bin/{name}") or not os.path.samefile(process + "/exe", f"/usr/bin/{name}")
        variables = read(process + "/environ").decode(errors="replace").split("\0")
    except (FileNotFoundError, ProcessLookupError):
        state["running"] = False
        return state

    from_drop_ins = properties.get("Environment", "").split()
    own = [v for v in variables if v.startswith(name.upper() + "_") and v not in from_drop_ins]
    state["environment"] = dict(v.split("=", 1) for v in own)
    state["ready"] = name not in HTTP_PORTS or ready(HTTP_PORTS[name])
    return state


def main() -> None:
    module = AnsibleModule(argument_spec={}, supports_check_mode=True)
    if not module.get_bin_path("dpkg-query") or not os.path.isdir("/run/systemd/system"):
        module.exit_json(changed=False, host={"supported": False})

    manifest = "/var/lib/dpkg/info/nsqraft.md5sums"
    module.exit_json(changed=False, host={
        "supported": True,
        # Containers can share a boot ID, and cloned machines a name.
        "machine": f"{os.uname().nodename} {read('/proc/sys/kernel/random/boot_id').decode().strip()}",
        "architecture": output("dpkg", "--print-architecture").strip(),
        "packages": packages(),
        "build": hashlib.sha256(read(manifest)).hexdigest() if os.path.exists(manifest) else "",
        "users": [user.pw_name for user in pwd.getpwall()],
        "files": files(),
        "units": {name: unit(name) for name in ("nsqlookupd", "nsqd", "nsqadmin", "haproxy", "prometheus")},
    })


if __name__ == "__main__":
    main()
