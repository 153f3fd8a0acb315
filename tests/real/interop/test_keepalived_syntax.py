"""The importer reads lines and splits commands exactly as the real keepalived does."""

import re
import subprocess
from unittest import SkipTest

from hamcrest import assert_that, equal_to

from flip.migration.importer.syntax import parse
from tests.real.network.namespaces import unavailable
from tests.support.required import require
from tests.support.waiting import LIMIT, wait_until
from tests.unit.migration.importer.files import FileTestCase

# keepalived knows none of the resulting keywords, and so prints each of them.
LINES = r"""
a#b
"c#d"!e
"f${_HASH}${_BANG}g"
@one h
@^one i
@two j
@^two k
@one @^two l
${_INSTANCE}
$A=x
$B_x=  m
${B_${A}}
n$A,
$EMPTY=
${EMPTY}o
$M=p # comment \
q${A} \ # comment
# comment \
@two r \
s
$A=y
$M
$N=t \
# A comment ends the definition.
u
$N
~SEQ(I, 0) v$I
~SEQ(J, -2) w$J
~SEQx(K, 0x9, 2, 0xe) x$K
$END=9
~SEQ(L, 010, $END) y$L
~LST({C, D}, {1, 2}, {3}) z${C}_$D
~LST(E, a , b) ~SEQ(F, 2) ${E}$F
include parts/*.conf
include parts/{b,a}.conf
"""
COMMANDS = (
    '"{} a  b"',
    "{} ignored",
    "\"{} 'a b' '' c'd e'\"",
    "'{} \"a b\"'",
    r'"{} \"a b\" \x41\101 c\\ d e\\tf"',
    '"{} a && b | c > d $DEFAULT_VIP #e"',
)


class KeepalivedSyntaxTests(FileTestCase):
    def setUp(self):
        require("keepalived", "unshare", "ip")
        if reason := unavailable():
            raise SkipTest(reason)
        super().setUp()

    def keepalived(self, path, *options):
        """Return a command that runs keepalived in a network namespace of its own."""
        isolated = ["unshare", "--net", "sh", "-c", 'ip link add lan type veth && exec "$@"', "sh"]
        return [*isolated, "keepalived", "--no-syslog", "-f", path, *options]

    def test_lines_are_expanded_as_keepalived_does(self):
        self.write("from_a\ninclude deeper/c\n", "parts/a.conf")
        self.write("from_b\n", "parts/b.conf")
        self.write("from_c\n", "parts/deeper/c")
        path = self.write(f"first{LINES}")
        log = subprocess.run(
            self.keepalived(path, "--config-test", "--config-id=one"),
            capture_output=True,
            text=True,
            timeout=LIMIT,
        ).stderr
        # keepalived reads the file once for each of its processes; the last reading counts.
        keywords = re.findall(r"Unknown keyword '(.*)'", log.rpartition("'first'")[2])
        found = [directive.keyword for directive in parse(path, "one").directives]
        assert_that(found[1:], equal_to(keywords))

    def test_commands_are_split_as_keepalived_does(self):
        lines, outputs = [], []
        for number, command in enumerate(COMMANDS):
            record = '#!/bin/sh\nprintf "%s\\0" "$0" "$@" > "$0.new" && mv "$0.new" "$0.out"\n'
            program = self.write(record, f"record{number}")
            (self.directory / program).chmod(0o755)
            outputs.append(self.directory / f"{program}.out")
            lines.append(f"vrrp_script s{number} {{ script {command.format(program)}\nuser root }}")
        tracked = "\n".join(f"s{number}" for number in range(len(COMMANDS)))
        lines.append(
            "vrrp_instance A { interface lan\nvirtual_router_id 1\n"
            f"virtual_ipaddress {{ 10.0.0.1 }}\ntrack_script {{ {tracked} }} }}\n"
        )
        path = self.write("\n".join(lines))
        pids = (f"--pid={path}.pid", f"--vrrp_pid={path}.vrrp.pid")
        daemon = subprocess.Popen(self.keepalived(path, "--dont-fork", "--vrrp", *pids))
        try:
            wait_until(lambda: all(output.exists() for output in outputs), "all scripts have run")
        finally:
            daemon.terminate()
            daemon.wait()
        found = [script.block[0].script().argv for script in parse(path).directives[:-1]]
        assert_that(found, equal_to([tuple(one.read_text().split("\0")[:-1]) for one in outputs]))
