"""Unit tests of deploy/ansible/planner. interop/playbook tests the playbook on hosts."""

import json
import os
import re
import subprocess
import tempfile
import unittest
from pathlib import Path

import inventory
import settings
from reader import Reader
from refusal import Refusal
from settings import Topology

DEPLOY = Path(__file__).parents[2]
TEMPLATES = [*DEPLOY.glob("production/*.default"), DEPLOY / "production/prometheus.yml", DEPLOY / "haproxy/haproxy-tls.cfg"]


class RenderTest(unittest.TestCase):
    def test_three_hosts_get_the_files_of_configure_sh(self):
        function = re.search(r"(?ms)^render\(\).*?^}", (DEPLOY / "production/configure.sh").read_text())[0]
        for hosts in (["a.test", "b.test", "c.test"], ["queue3.example.com", "queue1.example.com", "10.0.0.1"]):
            numbers = {host: n for n, host in enumerate(hosts, 1)}
            topology = Topology({"nsqlookupd": numbers, "nsqd": numbers})
            for template in TEMPLATES:
                with self.subTest(hosts=hosts, template=template.name):
                    script = f"hosts=({' '.join(hosts)}) templates={template.parent}\n{function}\nrender {template.name} 2"
                    want = subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=True).stdout
                    self.assertEqual(topology.render(template.read_text(), template.stem, hosts[1]), want)

    def test_lists_follow_the_numbers_of_the_hosts(self):
        topology = Topology({"nsqlookupd": {"m10.test": 10, "m2.test": 2}, "nsqd": {"q.test": 4}})
        for template, want in {
            "A=n1=lookup1.example.com:1,n2=lookup2.example.com:1,n3=lookup3.example.com:1\n": "A=n2=m2.test:1,n10=m10.test:1\n",
            '  - t: ["queue1.example.com:2", "queue2.example.com:2", "queue3.example.com:2"]\n': '  - t: ["q.test:2"]\n',
            "s queue1 queue1.example.com:3\ns queue2 queue2.example.com:3\n": "s queue4 q.test:3\n",
            "B=/etc/queueN.pem\nC=queueN.example.com\n": "B=/etc/queue4.pem\nC=q.test\n",
        }.items():
            self.assertEqual(topology.render(template, "nsqd", "q.test"), want)


class SettingsTest(unittest.TestCase):
    def values(self, text):
        with tempfile.TemporaryDirectory() as scratch:
            return Reader(Path(os.environ["NSQCTL"]), Path(scratch)).values("nsqd", text)

    def test_values_survive_the_file(self):
        for value in ["", "a,b:1", "a b", " a ", '"', "'a'", "\\", "$HOME `x`#y", "é"]:
            secret = f"<{value}>"  # the daemons remove spaces and quotes around a value
            self.assertEqual(self.values(settings.write({"NSQD_COPIES_AUTH_SECRET": secret}))["NSQD_COPIES_AUTH_SECRET"], secret)

    def test_flags_count_as_variables(self):
        values = self.values('# NSQD_OLD=1\nNSQD_ARGS="--auth-http-address=a:1 \\\n  --auth-http-address=b:1 -node-id 3 --lookupd-tls"\r\nNSQD_NODE_ID=0\n')
        names = ["NSQD_OLD", "NSQD_AUTH_HTTP_ADDRESS", "NSQD_NODE_ID", "NSQD_LOOKUPD_TLS"]
        self.assertEqual([values.get(name) for name in names], [None, "a:1,b:1", "3", "true"])

    def test_templates_mean_the_same_to_the_planner_and_to_nsqctl(self):
        with tempfile.TemporaryDirectory() as scratch:
            reader = Reader(Path(os.environ["NSQCTL"]), Path(scratch))
            for template in DEPLOY.glob("production/*.default"):
                rewritten = settings.write(settings.template_variables(template.read_text()))
                self.assertEqual(reader.values(template.stem, rewritten), reader.values(template.stem, template.read_text()))


class InventoryTest(unittest.TestCase):
    def parse(self, hosts=("a.test", "b.test", "c.test"), retired=(), clients="nsq_clients", **variables):
        state = json.loads((Path(__file__).parent / "testdata/fresh-debian13.json").read_text())
        variables = {"nsqraft_" + name: value for name, value in ({"package": "1.deb", "runs": []} | variables).items()}
        with tempfile.TemporaryDirectory() as directory:
            for name in ("1.deb", "2.deb"):
                Path(directory, name).touch()
            groups = {"nsq_members": hosts, "nsq_nsqds": hosts, clients: hosts[:1], "nsq_eu": hosts}
            inspected = [{"name": h, "state": state, "variables": variables} for h in hosts]
            request = {"directory": directory, "groups": groups, "common": {}, "hosts": inspected}
            return inventory.parse(request, set(retired))

    def test_settings_become_variables(self):
        host = self.parse(nsqd={"max-msg-size": 5, "snappy": False, "auth_http_address": ["a:1", "b:1"]}).hosts["b.test"]
        self.assertEqual(host.settings["nsqd"], {"NSQD_MAX_MSG_SIZE": "5", "NSQD_SNAPPY": "false", "NSQD_AUTH_HTTP_ADDRESS": "a:1,b:1"})

    def test_mistakes_are_refused(self):
        for given, message in [
            ({"hosts": ["a.test", "b.test", "lookup1"]}, "not a fully qualified"),
            ({"retired": ["c.test"]}, "has 2 hosts"),
            ({"clients": "nsq_client"}, "did you mean nsq_clients"),
            ({"clients": "nsq-clients"}, "did you mean nsq_clients"),
            ({"timeout": 600}, "duration with a unit"),
            ({"package": None}, "set nsqraft_package"),
            ({"package": "*.deb"}, "matches 1.deb, 2.deb"),
            ({"package": "3.deb"}, "matches none"),
            ({"applications": ["shop"]}, "must be a mapping"),
            ({"applications": {"operator": {}}}, "uses that name"),
            ({"applications": {"queue4": {}}}, "uses that name"),
            ({"applications": {"localhost": {}}}, "uses that name"),
            ({"applications": {"false": {}}}, "YAML reads no"),
            ({"applications": {"shop": {"publish": [False]}}}, "YAML reads no"),
            ({"applications": {"shop": {"owner": False}}}, "YAML reads no"),
            ({"applications": {"a.test": {}}}, "lower-case letters"),
            ({"applications": {"shop": {"publishes": []}}}, "unknown key publishes"),
            ({"applications": {"shop": {"publish": "orders"}}}, "must be a list of topics"),
            ({"applications": {"shop": {"owner": "www"}}, "runs": ["shop"]}, "has no user www"),
            ({"runs": ["shop"]}, "which nsqraft_applications lacks"),
            ({"runs": None}, "nsqraft_runs of a.test must be a list"),
            ({"alertmanagers": ["alerts"]}, "HOST:PORT"),
            ({"nsqd": {"log_prefix": "a\nNSQD_COPIES=1"}}, "line break"),
            ({"nsqd": {"log_prefix": None}}, "must be a flag's name with a text"),
        ]:
            with self.subTest(given), self.assertRaisesRegex(Refusal, message):
                self.parse(**given)
