"""``flip init`` on hosts whose interfaces have different names."""

from hamcrest import assert_that, contains_string, empty, equal_to, is_not

from flip.cli.installation import init_settings
from flip.config.loading import read_document
from tests.unit.cli.init_case import PAIR, THREE, InitCommandCase


class InterfaceTests(InitCommandCase):
    def init_on(self, number, interfaces, options):
        """Run the command on a new host, and return the options that it prints for the others."""
        self.move_to(f"192.0.2.{number}")
        self.interfaces = interfaces
        assert_that(self.init(options), equal_to(0), self.err.getvalue())
        return self.out.getvalue().removeprefix("flip init ")

    def return_to(self, number, interfaces, files):
        self.move_to(f"192.0.2.{number}")
        self.interfaces = interfaces
        self.file.parent.mkdir()
        for name, text in files.items():
            self.file.with_name(name).write_text(text)
            self.file.with_name(name).chmod(0o600)

    def test_one_command_each_gives_the_same_files(self):
        line = self.init_on(1, ["eth0"], PAIR)
        assert_that(self.err.getvalue(), contains_string("VIP 192.0.2.10 on eth0"))
        files = self.files()
        assert_that(self.init_on(2, ["ens18"], line), empty())
        assert_that(self.err.getvalue(), contains_string("VIP 192.0.2.10 on ens18"))
        assert_that(self.files(), equal_to(files))

    def test_invitation_with_the_name_is_answered_by_one_without_it(self):
        line = self.init_on(1, ["eth0"], f"{THREE} --interface eth0")
        first_files = self.files()
        changed_line = self.init_on(2, ["ens18"], line)
        assert_that(self.err.getvalue(), contains_string("Run this on web1, web3"))
        files = self.files()
        assert_that(files["flip.json"], is_not(contains_string("eth0")))

        assert_that(self.init_on(3, ["enp1s0"], line), equal_to(changed_line))
        self.return_to(1, ["eth0"], first_files)
        for _ in range(2):
            assert_that(self.init(changed_line), equal_to(0), self.err.getvalue())
        found = self.files()
        assert_that({name: found.pop(name) for name in files}, equal_to(files))
        assert_that([*found.values()], equal_to([first_files["flip.json"]]), "the backup")

    def test_edited_file_or_that_of_a_different_cluster_is_not_replaced(self):
        line = self.init_on(1, ["eth0"], f"{PAIR} --interface eth0")
        files = self.files()
        changed_line = self.init_on(2, ["ens18"], line)
        text = files["flip.json"]
        for change in (
            {"flip.json": f"// mine\n{text}"},
            {"flip.json": text.replace('"shard"', '"failover"')},
            {"flip.json": '{"cluster": []}'},
            {"flip.json": "{"},
            {"flip.key": "a different key\n"},
        ):
            self.return_to(1, ["eth0"], files | change)
            self.assert_refused(changed_line, "already exists", 1)

    def test_both_sides_of_a_gateway_can_have_different_names(self):
        self.patch(
            init_settings,
            "interfaces_for",
            lambda ips: {ip: [self.interfaces[":" in ip]] for ip in ips},
        )
        line = self.init_on(1, ["eth0", "eth1"], f"{PAIR} --vip 2001:db8::10")
        self.init_on(2, ["eth0", "lan"], line)
        assert_that(self.err.getvalue(), contains_string("VIP 2001:db8::10 on lan"))
        system = read_document(self.file).value["cluster"]["system"]["ip"]
        assert_that(system["type"], equal_to("failover"))

    def test_host_that_cannot_choose_names_the_option_that_helps(self):
        for options in (PAIR, f"{PAIR} --type failover"):
            line = self.init_on(1, ["eth0"], options)
            self.move_to("192.0.2.2")
            self.interfaces = ["ens18", "wlan0"]
            self.assert_refused(line, "--interface web2=NAME")
            line = self.init_on(1, ["eth0"], f"{options} --interface web2=ens18")
            assert_that(self.init_on(2, ["ens18", "wlan0"], line), empty())
            assert_that(self.err.getvalue(), contains_string("VIP 192.0.2.10 on ens18"))

    def test_vip_outside_the_subnets_gets_each_name_from_the_options(self):
        self.patch(init_settings, "interfaces_for", lambda ips: {ip: [] for ip in ips})
        line = self.init_on(1, ["eth0"], f"{PAIR} --interface eth0 --interface web2=ens18")
        self.init_on(2, ["ens18"], line)
        assert_that(self.err.getvalue(), contains_string("VIP 192.0.2.10 on ens18"))
        line = self.init_on(1, ["eth0"], f"{PAIR} --interface web1=eth0 --interface web2=ens18")
        self.init_on(2, ["ens18"], line)

    def test_wrong_id_or_name_is_refused(self):
        self.assert_refused(f"{PAIR} --interface web9=eth0", "no --node has this ID")
        self.assert_refused("--from x --interface web2=eth0", "cannot be used with --from")
        line = self.init_on(1, ["eth0"], f"{PAIR} --interface web2=ens19")
        self.move_to("192.0.2.2")
        self.interfaces = ["ens18"]
        self.assert_refused(line, "no interface ens19, only ens18")

    def test_link_local_gateway_gets_the_zone_of_each_host(self):
        line = self.init_on(1, ["eth0"], f"{PAIR} --type failover --witness fe80::1%eth0")
        self.move_to("192.0.2.2")
        self.interfaces = ["ens18"]
        self.assert_refused(line, "not link-local")
        self.gateways = ["fe80::1%ens18"]
        assert_that(self.init_on(2, ["ens18"], line), empty())
        witness = read_document(self.file).value["witness"]
        assert_that(witness, equal_to({"ping": ["fe80::1%ens18"]}))
