import json
import os
import subprocess
import tempfile
import unittest
from pathlib import Path

PLUGINS = Path(__file__).resolve().parents[2] / "ansible/plays/action_plugins"


class WaitTest(unittest.TestCase):
    def test_the_reason_reaches_a_pipe_while_the_command_waits(self):
        with tempfile.TemporaryDirectory() as directory:
            seen = Path(directory, "seen")
            script = 'echo "waiting: for the reader" >&2; until [ -e "$0" ]; do sleep 0.1; done'
            task = {"nsqraft_wait": {"argv": ["timeout", "60", "sh", "-c", script, str(seen)]}}
            play = Path(directory, "play.yml")
            play.write_text(json.dumps([{"hosts": "localhost", "gather_facts": False, "tasks": [task]}]))
            environment = os.environ | {"ANSIBLE_ACTION_PLUGINS": str(PLUGINS), "LC_ALL": "C.UTF-8",
                                        "PYTHONDONTWRITEBYTECODE": "1", "PYTHONUNBUFFERED": "", "PYTHONPATH": ""}

            output = ""
            with subprocess.Popen(["ansible-playbook", play], env=environment, text=True,
                                  stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
                for line in process.stdout:
                    output += line
                    if line.startswith("waiting: for the reader"):
                        seen.touch()
            self.assertEqual(process.returncode, 0, output)
