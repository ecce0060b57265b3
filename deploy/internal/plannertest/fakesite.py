"""Runs the whole planner with the real nsqctl, and applies its plans to recorded host states.

testdata/fresh-debian13.json is the result of the module nsqraft_state on a new host. interop/playbook
runs the same plans on real hosts.
"""

import atexit
import copy
import functools
import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

TESTDATA = Path(__file__).parent / "testdata"
DEPLOY = Path(__file__).parents[2]
VERSION = "1.3.0+raft.0.10.0"  # of every fake package
NODES = ["nsq1.test", "nsq2.test", "nsq3.test"]
DAEMONS = ["nsqlookupd", "nsqd", "nsqadmin"]

SHARED = Path(tempfile.mkdtemp())
atexit.register(shutil.rmtree, SHARED)


class Refused(Exception):
    pass


def run(*command, **options):
    return subprocess.run(command, capture_output=True, text=True, check=True, **options).stdout


@functools.cache
def package(release):
    """Returns the directory with the contents of a package. The release "0.8.0" has that version's settings for nsqd and HAProxy."""
    root = SHARED / release / "package"
    share = root / "usr/share/nsqraft"
    shutil.copytree(DEPLOY / "production", share / "production")
    shutil.copytree(DEPLOY / "ansible", share / "ansible")
    for file in ("haproxy/haproxy-tls.cfg", "watching/alerts.yaml"):
        shutil.copy(DEPLOY / file, share / "production")
    if release == "0.8.0":
        shutil.copy(TESTDATA / "nsqd-0.8.0.default", share / "production/nsqd.default")
        proxy = share / "production/haproxy-tls.cfg"
        proxy.write_text(re.sub(r" sni str\(\w+\)", "", proxy.read_text()))

    (root / "usr/bin").mkdir()
    (root / "usr/bin/nsqctl").symlink_to(Path(os.environ["NSQCTL"]).resolve())
    (root / "DEBIAN").mkdir(mode=0o755)
    (root / "DEBIAN/md5sums").write_text(release)
    (root / "DEBIAN/control").write_text(f"Package: nsqraft\nVersion: {VERSION}\nArchitecture: amd64\nMaintainer: test\nDescription: test\n")
    run("dpkg-deb", "-Znone", "--build", root, root.parent / "nsqraft.deb")
    return root


class Site:
    """An inventory with its directory, and the states of its hosts."""

    def __init__(self):
        self.directory = Path(tempfile.mkdtemp(dir=SHARED))
        self.release = "current"
        self.groups = {"nsq_members": list(NODES), "nsq_nsqds": list(NODES), "nsq_clients": ["app.test"], "nsq_admin": ["localhost"]}
        self.variables = {"applications": {"shop": {"publish": ["orders", "drill"]}}, "runs": ["shop"]}
        self.host_variables = {}
        self.states = {}
        self.scratch = None

    @property
    def tls(self):
        return self.directory / "tls"

    def clone(self):
        other = copy.deepcopy(self)
        other.directory = Path(tempfile.mkdtemp(dir=SHARED))
        shutil.copytree(self.directory, other.directory, dirs_exist_ok=True)
        return other

    def second_operator(self):
        """Returns a site with the same hosts, and its own copy of the inventory and tls/."""
        other = self.clone()
        other.states = self.states
        return other

    def state(self, host):
        if host not in self.states:
            self.states[host] = json.loads((TESTDATA / "fresh-debian13.json").read_text()) | {"machine": host}
        return self.states[host]

    def text(self, host, path):
        return self.state(host)["files"][path]["text"]

    def write(self, host, path, text, owner="root", mode="0600"):
        public = re.sub(r"(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----.*?KEY-----\n", "", text)
        file = {"sha256": hashlib.sha256(text.encode()).hexdigest(), "owner": owner, "mode": mode, "text": public, "pristine": False}
        self.state(host)["files"][path] = file

    def start(self, host, daemon):
        variables = re.findall(r'(?m)^(\w+)="?(.*?)"?$', self.text(host, "/etc/default/" + daemon))
        self.state(host)["units"][daemon].update(enabled=True, running=True, ready=True, has_data=daemon != "nsqadmin", environment=dict(variables))

    def setting(self, host, name):
        """Returns a variable of the running nsqd."""
        return self.state(host)["units"]["nsqd"]["environment"].get(name)

    def nsqctl(self, *arguments):
        return run(package("current") / "usr/bin/nsqctl", *arguments, cwd=self.directory)

    def plan(self, operation="converge", check=False, without=()):
        self.scratch = Path(tempfile.mkdtemp(dir=SHARED))
        common = self.variables | {"package": str(package(self.release).parent / "nsqraft.deb")}
        names = [name for name in dict.fromkeys(sum(self.groups.values(), [])) if name not in without]
        hosts = [{
            "name": name, "state": self.state(name),
            "variables": {"nsqraft_" + key: value for key, value in (common | self.host_variables.get(name, {})).items()},
        } for name in names]
        request = {
            "operation": operation, "retiring": "", "check": check, "directory": str(self.directory), "scratch": str(self.scratch),
            "groups": self.groups, "hosts": hosts, "common": {daemon: list(common.get(daemon, {})) for daemon in DAEMONS},
        }
        try:
            return json.loads(run(sys.executable, "-B", DEPLOY / "ansible/planner", input=json.dumps(request)))
        except subprocess.CalledProcessError as error:
            raise (AssertionError if "Traceback" in error.stderr else Refused)(error.stderr) from None

    def converge(self, without=()):
        plan = self.plan(without=without)
        for host, changes in plan["hosts"].items():
            self._apply(host, changes)
        (self.tls / "policies-pending").unlink(missing_ok=True)
        return plan

    def follow_recipe(self):
        """Sets the hosts up with configure.sh."""
        root = package(self.release)
        run(root / "usr/share/nsqraft/production/configure.sh", *NODES, cwd=self.directory, env={"PATH": f"{root}/usr/bin:{os.environ['PATH']}"})
        for host, archive in [*zip(NODES, NODES), ("localhost", "admin")]:
            with tarfile.open(self.directory / "config" / f"{archive}.tar") as tar:
                for member in filter(tarfile.TarInfo.isfile, tar):
                    self.write(host, "/" + member.name, tar.extractfile(member).read().decode(), member.uname)
            self._install(host)
            for daemon in ["nsqadmin"] if archive == "admin" else ["nsqlookupd", "nsqd"]:
                self.start(host, daemon)

    def _install(self, host):
        self.state(host).update(build=hashlib.sha256(self.release.encode()).hexdigest())
        self.state(host)["packages"]["nsqraft"] = {"status": "installed", "version": VERSION}

    def _apply(self, host, plan):
        state = self.state(host)
        if plan["install"]:
            self._install(host)
        state["packages"].update({name: {"status": "installed", "version": "1"} for name in plan["packages"]})

        files = [file for kind in ("certificates", "users", "clients", "records", "trust") for file in plan[kind]]
        for file in files + [file for daemon in plan["daemons"].values() for file in daemon["files"]]:
            self.write(host, file["path"], Path(file["source"]).read_text(), file["owner"], file["mode"])

        for service in plan["services"]:
            state["units"][service["name"]].update(enabled=True, running=True)
        for name, daemon in plan["daemons"].items():
            if daemon["action"] in ("start", "restart"):
                self.start(host, name)
