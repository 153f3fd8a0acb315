"""Messages name sysctls and commands correctly, whatever the interface is called."""

import re
import shlex
from pathlib import Path

from hamcrest import assert_that, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

import flip
from flip.base.advice import sysctl_command, sysctl_name


class AdviceTests(SynchronousTestCase):
    def test_dot_in_an_interface_name_becomes_a_slash(self):
        name = sysctl_name("bond0.100", "disable_ipv6", version=6)
        assert_that(name, equal_to("net.ipv6.conf.bond0/100.disable_ipv6"))

    def test_sysctl_command_quotes_shell_characters(self):
        words = shlex.split(sysctl_command("a'b", "rp_filter", 2))
        assert_that(words, equal_to(["sysctl", "-w", "net.ipv4.conf.a'b.rp_filter=2"]))

    def test_no_other_module_builds_sysctl_names(self):
        sources = (one for one in Path(flip.__file__).parent.rglob("*.py") if one.stem != "advice")
        built = [one for one in sources if re.search(r"\.conf\.\{", one.read_text())]
        assert_that(built, empty())
