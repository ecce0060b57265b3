"""Scenarios for the whole planner. The variable NSQCTL names the nsqctl program."""

import functools
import json
import shutil
import unittest

import yaml
from cryptography import x509

import state
from fakesite import DEPLOY, NODES, Refused, Site, run

NSQD = "/etc/default/nsqd"
STOP_DELAY = "NSQD_TAKEOVER_AFTER_STOP"


@functools.cache
def _installed(release, by_recipe):
    site = Site()
    site.release = release
    if by_recipe:
        site.follow_recipe()
    else:
        site.converge()
    return site


def installed(release="current"):
    return _installed(release, False).clone()


def from_recipe(release="0.8.0"):
    """Returns a cluster from configure.sh, with the current package in its inventory."""
    site = _installed(release, True).clone()
    site.release = "current"
    return site


def warnings(plan, host=None):
    return "\n".join((plan["hosts"][host] if host else plan)["warnings"])


def serial(text):
    return x509.load_pem_x509_certificate(text.encode()).serial_number


def revoked(site, host):
    _, marker, rest = site.text(host, "/etc/nsq/ca.pem").partition("-----BEGIN X509 CRL")
    return {entry.serial_number for entry in x509.load_pem_x509_crl((marker + rest).encode())}


def names(site, host, name):
    certificate = x509.load_pem_x509_certificate(site.text(host, f"/etc/nsq/{name}.pem").encode())
    return {str(n.value) for n in certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value}


def keys_in(directory):
    return [path for path in directory.rglob("*") if path.is_file() and not path.is_symlink() and b"PRIVATE KEY-----" in path.read_bytes()
            and "package" not in path.parts]


def contents(directory):
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


class Scenario(unittest.TestCase):
    def assert_refused(self, site, pattern):
        before = contents(site.directory)
        with self.assertRaisesRegex(Refused, pattern) as caught:
            site.plan()
        self.assertEqual(contents(site.directory), before)
        self.assertEqual(keys_in(site.scratch), [])
        return str(caught.exception)

    def assert_settled(self, site):
        plan = site.plan()
        self.assertEqual([plan["changes"], plan["warnings"], *(host["changes"] + host["warnings"] for host in plan["hosts"].values())], [[]] * 7)

    def edit(self, site, host, old, new):
        self.assertIn(old, site.text(host, NSQD))
        site.write(host, NSQD, site.text(host, NSQD).replace(old, new))


class InstallationTest(Scenario):
    def test_a_second_run_changes_nothing(self):
        self.assert_settled(installed())

    def test_members_and_nsqds_get_nftables(self):
        site = Site()
        site.groups["nsq_nsqds"] = [*NODES[1:], "nsq4.test"]
        hosts = site.plan()["hosts"]
        self.assertEqual({name for name, host in hosts.items() if "nftables" in host["packages"]}, {*NODES, "nsq4.test"})

    def test_check_creates_no_file(self):
        site = Site()
        self.assertIn("create the CA", site.plan(check=True)["changes"])
        self.assertEqual(contents(site.directory), {})

    def test_no_key_is_staged(self):
        site = Site()
        site.plan()
        self.assertEqual(keys_in(site.scratch), [])

    def test_only_a_first_run_without_an_alertmanager_warns(self):
        site = Site()
        self.assertIn("no alert reaches anyone", warnings(site.plan(check=True)))
        site.variables["alertmanagers"] = ["localhost:9093"]
        self.assertEqual(warnings(site.plan(check=True)), "")

    def test_localhost_as_a_second_name_of_a_member_is_refused(self):
        site = Site()
        site.state("localhost")["machine"] = site.state("nsq1.test")["machine"] = state.own_machine()
        self.assert_refused(site, "in the group nsq_admin, replace localhost with nsq1.test")

        site.groups["nsq_admin"] = ["nsq1.test"]
        site.converge()
        self.assertEqual(site.plan("describe")["control_host"], "nsq1.test")

    def test_encrypted_keys_are_refused(self):
        for name, text, cause in [
            ("ca.key", "$ANSIBLE_VAULT;1.1;AES256\n3030\n", "ansible-vault decrypt tls/ca.key"),
            ("shop.key", "$ANSIBLE_VAULT;1.1;AES256\n3030\n", "ansible-vault decrypt tls/shop.key"),
            ("queue1.key", "-----BEGIN ENCRYPTED PRIVATE KEY-----\n", "tls/queue1.key is encrypted with a passphrase"),
        ]:
            with self.subTest(name):
                site = installed()
                (site.tls / name).write_text(text)
                self.assert_refused(site, cause)

    def test_one_command_decrypts_all_keys(self):
        site = installed()
        for name in ["ca.key", "shop.key"]:
            (site.tls / name).write_text("$ANSIBLE_VAULT;1.1;AES256\n3030\n")
        self.assert_refused(site, "ansible-vault decrypt tls/ca.key tls/shop.key")

    def test_an_error_names_the_real_directory(self):
        site = installed()
        (site.tls / "ca.key").write_text("damaged")
        self.assert_refused(site, str(site.tls / "ca.key"))

    def test_a_running_prometheus_is_reloaded(self):
        site = installed()
        site.variables["alertmanagers"] = ["alerts.test:9093"]
        self.assertEqual([s["state"] for s in site.plan()["hosts"]["localhost"]["services"]], ["reloaded"])


class UpgradeTest(Scenario):
    def test_haproxy_is_reloaded_with_the_new_configuration(self):
        site, path = installed("0.8.0"), "/etc/haproxy/haproxy.cfg"
        self.assertNotIn("sni str", site.text("app.test", path))

        site.release = "current"
        services = site.converge()["hosts"]["app.test"]["services"]
        self.assertEqual([(service["name"], service["state"]) for service in services], [("haproxy", "reloaded")])
        for n, host in enumerate(NODES, 1):
            self.assertEqual(site.text("app.test", path).count(f"{host}:4152 verifyhost queue{n} sni str(queue{n}) "), 2)

    def test_the_stop_delay_of_080_is_replaced(self):
        for name, site in {"playbook": installed("0.8.0"), "configure.sh": from_recipe()}.items():
            with self.subTest(name):
                self.assertEqual(site.setting("nsq1.test", STOP_DELAY), "5s")
                site.release = "current"
                site.converge()
                self.assertEqual([site.setting(host, STOP_DELAY) for host in NODES], ["10m"] * 3)
                self.assert_settled(site)

    def test_delays_in_the_inventory_are_kept(self):
        # nsqd raises the stop delay to --takeover-after, and disables it if that is 0.
        for chosen, want in [
            ({"takeover_after_stop": "5s"}, ["5s", "5s"]),
            ({"takeover_after_stop": 0}, ["5s", "0s"]),
            ({"args": "--takeover-after-stop=20s"}, ["5s", "20s"]),
            ({"takeover_after": "30m"}, ["30m0s", "10m0s"]),
            ({"takeover_after": 0}, ["0s", "10m0s"]),
        ]:
            with self.subTest(chosen):
                site = installed("0.8.0")
                site.release, site.variables["nsqd"] = "current", chosen
                site.converge()
                (site.directory / "nsqd").write_text(site.text("nsq1.test", NSQD))
                values = {s["flag"]: s["value"] for s in json.loads(site.nsqctl("config", "show", "nsqd", "--output=json"))["settings"]}
                self.assertEqual([values["takeover-after"], values["takeover-after-stop"]], want)

    def test_an_nsqd_certificate_gains_localhost_and_keeps_its_other_names(self):
        site = installed()
        for suffix in (".pem", ".key"):
            (site.tls / f"queue1{suffix}").unlink()
        site.nsqctl("tls", "issue", "queue1", "nsq1.test", "127.0.0.1", "10.0.0.1", "--dir=tls")

        self.assertIn("issue queue1.pem, because it lacks the name localhost", site.converge()["changes"])
        self.assertEqual(names(site, "nsq1.test", "queue1"), {"queue1", "nsq1.test", "127.0.0.1", "localhost", "10.0.0.1"})
        self.assert_settled(site)


class VersionOrderTest(Scenario):
    def plan_over(self, version):
        site = installed()
        site.state(NODES[0])["packages"]["nsqraft"]["version"] = version
        site.state(NODES[0])["build"] = "another"
        return site.plan()["hosts"][NODES[0]]

    def test_version_with_fewer_digits_is_upgraded(self):
        self.assertTrue(self.plan_over("1.3.0+raft.0.9.0")["install"])

    def test_later_version_is_not_downgraded(self):
        with self.assertRaisesRegex(Refused, "does not downgrade"):
            self.plan_over("1.3.0+raft.0.11.0")


class AdoptionTest(Scenario):
    def test_edits_are_refused_by_name(self):
        for old, new, message in [
            ("NSQD_COPIES=2", 'NSQD_COPIES=2\nNSQD_ARGS="--max-rdy-count=9\n  --data-path=/mnt/queues"', "has its data in /mnt/queues"),
            ("NSQD_COPIES=2", "NSQD_COPIES=2\nNSQD_ARGS='--max-rdy-count\n9'", "own values for NSQD_MAX_RDY_COUNT;"),
            ("NSQD_TLS_CLIENT_AUTH_POLICY", "#NSQD_TLS_CLIENT_AUTH_POLICY", "own values for NSQD_TLS_CLIENT_AUTH_POLICY;"),
            (STOP_DELAY + "=5s", STOP_DELAY + "=20s", f"own values for {STOP_DELAY};"),
            (STOP_DELAY + "=5s", "", f"own values for {STOP_DELAY};"),
            ("NSQD_COPIES=2", "NSQD_COPIES=2\nGOMEMLIMIT=1GiB", "own values for GOMEMLIMIT;"),
            ("NSQD_COPIES=2", "NSQD_COPIES=2\nNSQD_CONFIG=/etc/nsq/absent.cfg", "own values for NSQD_CONFIG;"),
            ("NSQD_COPIES=2", "NSQD_COPIES=2\nNSQD_ARGS=--config /etc/nsq/absent.cfg", "own values for NSQD_CONFIG;"),
            ("NSQD_COPIES=2", "NSQD_COPIES=2\nexport NSQD_COPIES_AUTH_SECRET=hunter", 'nsq2.test has mistakes.*line 15: .*"export"'),
        ]:
            with self.subTest(new):
                site = from_recipe()
                self.edit(site, "nsq2.test", old, new)
                self.assertNotIn("hunter", self.assert_refused(site, message))

    def test_edits_that_the_inventory_repeats_are_kept(self):
        site = from_recipe()
        self.edit(site, "nsq2.test", "NSQD_TLS_CLIENT_AUTH_POLICY=require-verify", 'NSQD_ARGS="--max-rdy-count=9\n--data-path=/mnt/queues"')
        site.host_variables["nsq2.test"] = {"nsqd": {"tls_client_auth_policy": "", "args": "--data-path /mnt/queues --max-rdy-count=9"}}
        site.converge()
        self.assertEqual(site.setting("nsq2.test", "NSQD_TLS_CLIENT_AUTH_POLICY"), "")
        self.assert_settled(site)

    def test_an_old_default_needs_the_archives(self):
        site = from_recipe()
        shutil.rmtree(site.directory / "config")
        self.assert_refused(site, f"differs from the playbook's in {STOP_DELAY}. Restore config/nsq1.test.tar")


class RestoreTest(Scenario):
    def with_emptied_members(self, settings=None):
        """Returns a cluster whose members have --join, are stopped, and have nothing in the default data directory."""
        site = Site() if settings else installed()
        if settings:
            site.variables["nsqlookupd"] = settings
            site.converge()
        site.groups["nsq_members"].append("nsq4.test")
        site.converge()
        for host in site.groups["nsq_members"]:
            site.state(host)["units"]["nsqlookupd"].update(running=False, ready=False, has_data=False, environment={})
        return site

    def assert_initial_members(self, site, want):
        for host in site.groups["nsq_members"]:
            text = site.text(host, "/etc/default/nsqlookupd")
            self.assertEqual(["NSQLOOKUPD_INITIAL_CLUSTER=" in text, "NSQLOOKUPD_JOIN=" in text], [want, not want], host)

    def test_the_printed_command_permits_new_host_names(self):
        site = installed()
        (site.tls / "lookup1.pem").unlink()
        site.converge()
        self.assertTrue(any(site.tls.glob("previous/lookup1.*")))

        site.groups["nsq_members"] = site.groups["nsq_nsqds"] = ["new1.test", "new2.test", "new3.test"]
        refusal = self.assert_refused(site, "other hosts: nsq1.test, nsq2.test, nsq3.test")
        run("sh", "-c", refusal.partition("run: ")[2])
        site.converge()
        self.assert_initial_members(site, True)
        self.assertIn("new1.test", names(site, "new1.test", "lookup4"))
        self.assert_settled(site)

    def test_a_running_cluster_still_needs_a_retirement(self):
        site = installed()
        site.groups["nsq_members"] = site.groups["nsq_nsqds"] = [*NODES[:2], "new3.test"]
        self.assert_refused(site, "Only retire.yml removes a host")

    def test_emptied_members_form_a_new_cluster(self):
        site = self.with_emptied_members()
        self.assertFalse(site.converge()["set_policies"])
        self.assert_initial_members(site, True)
        self.assertEqual([change for host in site.plan()["hosts"].values() for change in host["changes"]], [])

    def test_members_join_if_one_may_have_data(self):
        emptied = self.with_emptied_members()
        survivor = emptied.clone()
        survivor.state("nsq2.test")["units"]["nsqlookupd"]["has_data"] = True
        for name, site, without in [
            ("one member has data", survivor, []),
            ("one member is not inspected", emptied, ["nsq2.test"]),
            ("the data is elsewhere", self.with_emptied_members({"args": "--data-path=/mnt/raft"}), []),
        ]:
            with self.subTest(name):
                site.converge(without=without)
                self.assert_initial_members(site, False)


class SettingsTest(Scenario):
    def test_the_example_of_the_manual_sets_each_zone(self):
        section = (DEPLOY.parent / "docs/operations/playbook.md").read_text().partition("### Set the zone of each host")[2]
        example = yaml.safe_load(section.split("```")[1].removeprefix("yaml").replace(".example.com", ".test"))
        site = installed()
        site.host_variables = {host: {"nsqd": own["nsqraft_nsqd"]} for host, own in example["nsq_nsqds"]["hosts"].items()}
        site.converge()
        self.assertEqual([site.setting(host, "NSQD_TOPOLOGY_ZONE") for host in NODES], ["zone-a", "zone-b", "zone-c"])
        self.assert_settled(site)

    def test_a_mapping_that_hides_the_common_one_is_refused(self):
        site = installed()
        site.variables["nsqd"] = {"max_msg_size": "2MiB"}
        site.host_variables = {host: {"nsqd": {"failure_domain": host}} for host in NODES}
        self.assert_refused(site, "nsqraft_nsqd of nsq1.test replaces the mapping of the group all, and lacks its max_msg_size")

    def test_a_mapping_that_lacks_a_flag_of_other_hosts_warns(self):
        site = installed()
        site.host_variables = {host: {"nsqd": {"max_msg_size": "2MiB"}} for host in NODES} | {"nsq1.test": {"nsqd": {"failure_domain": "a"}}}
        self.assertIn("sets NSQD_MAX_MSG_SIZE only for other hosts", warnings(site.plan(), "nsq1.test"))

    def test_an_outdated_inventory_names_what_it_removes(self):
        site = installed()
        old = dict(site.variables)
        site.variables |= {"nsqd": {"max_msg_size": "2MiB"}, "alertmanagers": ["alerts.test:9093"],
                           "applications": {"shop": {"publish": ["orders", "drill", "refunds"]}}}
        self.assertEqual(warnings(site.converge()), "")

        site.variables = old
        plan = site.plan()
        self.assertEqual(warnings(plan), "this run will remove the permission of shop to publish to refunds")
        self.assertIn("NSQD_MAX_MSG_SIZE changes to the playbook's default", warnings(plan, "nsq1.test"))
        self.assertIn("stops sending alerts to alerts.test:9093", warnings(plan, "localhost"))


class AccessTest(Scenario):
    def copy_from_host(self, site, name):
        (site.tls / name).write_text(site.text("nsq1.test", "/etc/nsq/" + name))

    def add_web(self, site):
        site.variables["applications"]["web"] = {"publish": ["clicks"]}
        site.variables["runs"].append("web")

    def test_an_outdated_directory_removes_no_user(self):
        site = installed()
        outdated = site.second_operator()
        self.add_web(site)
        site.converge()
        self.assert_refused(outdated, "is outdated.*would remove the user web")

        self.copy_from_host(outdated, "users.toml")
        outdated.converge()
        self.assertIn("[users.web]", site.text("nsq1.test", "/etc/nsq/users.toml"))

    def test_an_auth_file_with_a_byte_order_mark_keeps_its_users(self):
        site = installed()
        outdated = site.second_operator()
        self.add_web(site)
        site.converge()
        (site.tls / "users.toml").write_text((site.tls / "users.toml").read_text(), encoding="utf-8-sig")
        self.assertEqual(warnings(site.converge()), "")
        self.assert_refused(outdated, "is outdated.*would remove the user web")

    def test_an_outdated_directory_removes_no_ca(self):
        site = installed()
        outdated = site.second_operator()
        site.nsqctl("tls", "init", "--dir=new")
        own = (site.tls / "ca.pem").read_text()
        (site.tls / "ca.pem").write_text(own + (site.directory / "new/ca.pem").read_text())
        site.converge()
        self.assert_refused(outdated, "is outdated.*would remove the CA")

        (site.tls / "ca.pem").write_text(own)
        self.assertIn("this run will remove the CA", warnings(site.plan()))

    def test_an_outdated_directory_forgets_no_host(self):
        site = installed()
        outdated = site.second_operator()
        site.groups["nsq_nsqds"].append("nsq4.test")
        site.converge()
        self.copy_from_host(outdated, "users.toml")
        self.assert_refused(outdated, "has the user queue4, but no host in the group nsq_nsqds")

        (outdated.tls / "retired").mkdir()
        (outdated.tls / "retired/nsq4.test").write_text("queue4\n")
        outdated.groups["nsq_nsqds"].append("nsq5.test")
        self.assertIn("issue queue5.pem, because it is missing", outdated.plan()["changes"])

    def test_the_operator_can_remove_a_user(self):
        site = installed()
        users = (site.tls / "users.toml").read_text()
        (site.tls / "users.toml").write_text(users + f'\n[users.probe]\nrole = "viewer"\ntoken_sha256 = "{"a" * 64}"\n')
        site.converge()
        (site.tls / "users.toml").write_text(users)
        self.assertEqual(warnings(site.converge()), "this run will remove the user probe")

    def test_a_revocation_covers_a_certificate_from_another_directory(self):
        site = installed()
        outdated = site.second_operator()
        self.add_web(site)
        site.converge()
        first = serial(site.text("app.test", "/etc/nsq/web.pem"))

        self.add_web(outdated)
        self.copy_from_host(outdated, "users.toml")
        outdated.converge()
        second = serial(site.text("app.test", "/etc/nsq/web.pem"))
        outdated.nsqctl("tls", "revoke", "tls/web.pem", "--dir=tls")
        outdated.converge()
        self.assertEqual(revoked(site, "nsq1.test"), {first, second})

    def test_a_run_warns_when_it_revokes_a_certificate_in_use(self):
        site = installed()
        outdated = site.second_operator()
        site.nsqctl("tls", "revoke", "tls/shop.pem", "--dir=tls")
        site.converge()

        self.copy_from_host(outdated, "ca.pem")
        self.assertIn("the certificate that shop uses is revoked", warnings(outdated.converge(), "app.test"))

    def test_a_renewal_does_not_call_the_certificate_in_use_revoked(self):
        site = installed()
        (site.tls / "shop.pem").unlink()
        self.assertRegex(warnings(site.plan(), "app.test"), "^the certificate of shop changes[^\n]*$")

    def test_a_revocation_covers_the_predecessors_of_a_removed_application(self):
        site = installed()
        first = serial(site.text("app.test", "/etc/nsq/shop.pem"))
        (site.tls / "shop.pem").unlink()
        site.converge()
        second = serial(site.text("app.test", "/etc/nsq/shop.pem"))

        site.variables |= {"applications": {}, "runs": []}
        site.nsqctl("tls", "revoke", "tls/shop.pem", "--dir=tls")
        site.converge()
        self.assertEqual(revoked(site, "nsq1.test"), {first, second})

    def test_a_revocation_covers_a_certificate_on_a_host_that_was_down(self):
        site = installed()
        first = serial(site.text("app.test", "/etc/nsq/shop.pem"))
        (site.tls / "shop.pem").unlink()
        site.converge(without=["app.test"])
        site.nsqctl("tls", "revoke", "tls/shop.pem", "--dir=tls")
        site.converge(without=["app.test"])

        site.converge()
        self.assertIn(first, revoked(site, "nsq1.test"))
        self.assertNotIn(serial(site.text("app.test", "/etc/nsq/shop.pem")), revoked(site, "nsq1.test"))

    def test_a_certificate_of_another_ca_is_not_saved(self):
        site = installed()
        site.nsqctl("tls", "init", "--dir=other")
        site.nsqctl("tls", "issue", "queue7", "app.test", "--dir=other")
        site.write("app.test", "/etc/nsq/queue7.pem", (site.directory / "other/queue7.pem").read_text())
        self.assert_settled(site)

    def test_a_limited_run_names_the_hosts_that_miss_a_revocation(self):
        site = installed()
        self.assertEqual(warnings(site.plan(without=["nsq1.test"])), "")
        site.nsqctl("tls", "revoke", "tls/shop.pem", "--dir=tls")
        self.assertRegex(warnings(site.converge(without=["nsq1.test"])), "--limit excludes nsq1.test.*accepts revoked certificates")
        self.assertIn("write /etc/nsq/ca.pem", site.plan()["hosts"]["nsq1.test"]["changes"])
