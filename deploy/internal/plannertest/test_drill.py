"""Runs drill.sh with the real Ansible, and with stand-ins for ssh and nsqdrill."""

import json
import os
import shlex
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

SCRIPT = Path(__file__).resolve().parents[2] / "ansible/drill.sh"
PROXY = "ProxyCommand=nc 'a b' $(echo %p | cut -c1-4)"

SSH = """
import json, os, sys
if sys.argv[1:] == ["-o", "ControlPersist"]:  # ansible-core 2.14 tests for this option
    sys.exit()
with open(os.environ["LOGINS"], "a") as log:
    print(json.dumps({"arguments": sys.argv[1:], "script": sys.stdin.read()}), file=log)
"""

# Like nsqdrill, it runs a fault command in sh.
NSQDRILL = """
import os, subprocess, sys
print(os.environ["NSQDRILL_WRAPPER"], *sys.argv[sys.argv.index("run"):], flush=True)
begin = next(word for word in sys.argv if word.startswith("--exec-begin=")).split("=", 2)[2]
sys.exit(subprocess.call(["sh", "-c", begin.partition("{")[0] + "pause nsqd a.test '' 0 0"]))
"""


class DrillScriptTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        root = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        for name, source in {"ssh": SSH, "nsqdrill": NSQDRILL}.items():
            (root / name).write_text(f"#!{sys.executable}{source}")
            (root / name).chmod(0o755)

        cls.inventory = root / "café's $(directory)/inventory.yml"
        (cls.inventory.parent / "tls").mkdir(parents=True)
        (cls.inventory.parent / "tls/operator.key").touch()
        hosts = {"a.test": {"ansible_ssh_common_args": f'-o "{PROXY}"'}, "b.test": {"ansible_ssh_extra_args": None}}
        cls.inventory.write_text(json.dumps({"nsq_members": {"hosts": hosts}}))

        environment = {"PATH": f"{root}:{os.environ['PATH']}", "HOME": str(root), "LANG": "C",
                       "LOGINS": str(root / "logins"), "PYTHONDONTWRITEBYTECODE": "1"}
        cls.result = subprocess.run([SCRIPT, cls.inventory, "run", "--yes-break-it"], env=environment, capture_output=True, encoding="utf-8")
        if not (root / "logins").exists():
            raise AssertionError(cls.result.stderr)
        cls.logins = [json.loads(line) for line in (root / "logins").read_text().splitlines()]

    def test_a_fault_command_works_in_sh_with_any_inventory_path(self):
        self.assertEqual(self.result.returncode, 0, self.result.stderr)
        self.assertIn("'signal_daemon' 'begin' 'pause' 'nsqd'", self.logins[-1]["script"])

    def test_the_command_that_repeats_the_run_is_the_script(self):
        self.assertEqual(shlex.split(self.result.stdout), [str(SCRIPT), str(self.inventory), "run", "--yes-break-it"])

    def test_ssh_receives_the_arguments_that_ansible_would_pass(self):
        self.assertIn(PROXY, self.logins[0]["arguments"])

    def test_each_host_has_one_socket_whose_path_is_no_longer_than_ansibles(self):
        sockets = {(login["arguments"][-2], next(word for word in login["arguments"] if word.startswith("ControlPath=")))
                   for login in self.logins}
        self.assertEqual(sorted(host for host, _ in sockets), ["a.test", "b.test"])
        self.assertEqual(len({socket for _, socket in sockets}), 2)
        for _, socket in sockets:
            self.assertLessEqual(len(socket.replace("%C", "0" * 40)), len("ControlPath=~/.ansible/cp/0123456789"))
