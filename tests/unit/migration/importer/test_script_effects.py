"""Tests for the reading of users' scripts."""

import subprocess
import tempfile

from hamcrest import assert_that, contains_string, empty, equal_to, has_item, has_length
from hypothesis import given, settings
from hypothesis import strategies as st

from flip.migration.importer import script_effects
from flip.migration.importer.script_effects import effects
from flip.migration.importer.script_review import lost_failovers, remarks, unwanted_starts
from tests.unit.migration.importer.files import FileTestCase

PRIVATE = "but flip has temporary directories of its own"
RESTART_FIRST = """
A=`ps -C nginx --no-header | wc -l`
if [ $A -eq 0 ];then
    /usr/local/nginx/sbin/nginx
    sleep 2
    if [ `ps -C nginx --no-header |wc -l` -eq 0 ];then
        killall keepalived  # let the other host take over
    fi
fi
"""


class ScriptCase(FileTestCase):
    def script(self, body, name="check.sh"):
        return [self.write(body if body.startswith("#!") else f"#!/bin/sh\n{body}\n", name)]


class FailoverTests(ScriptCase):
    def test_stop_of_keepalived_without_a_failure_is_found(self):
        self.script("systemctl stop keepalived", "other.sh")
        for body in (
            RESTART_FIRST,
            "pidof x || /etc/init.d/keepalived stop",
            "pidof x || sudo service keepalived stop >/dev/null 2>&1",
            "systemctl stop \\\n keepalived.service",
            "kill -9 $(cat /var/run/keepalived.pid)",
            "ps ax | grep [k]eepalived | awk '{print $1}' | xargs kill",
            'P=$(pidof keepalived)\nkill "$P"',
            "S=keepalived\nsystemctl stop ${S}",
            "for p in $(pgrep keepalived); do kill $p; done",
            "pkill keepalived && exit 1",
            "pkill keepalived; exit 256",
            '[ -z "$FLIP_NODE" ] || exit 256; pkill keepalived',
            "sudo -u root -n service keepalived stop",
            "su - root -c 'service keepalived stop'",
            "pkill keepalived; exit 0; exit 1",
            "if x; then pkill keepalived; else exit 1; fi",
            "systemctl restart keepalived; exit 1",
            '[ -z "$FLIP_NODE" ] || exit 0; pkill keepalived',
            "sh -c 'pidof x || pkill keepalived'",
            '"$(dirname "$0")/other.sh"',
            f"D={self.directory}\nLIB=$D/other.sh\n. $LIB",
            "cd /etc/keepalived; sh other.sh",
            'STOP="systemctl stop keepalived"\npidof x || $STOP',
            "ps ax | grep keepalive|\n cut -c1-7|\n xargs kill",
            "sed -i s/100/50/ keepalived.conf; systemctl reload keepalived",
            "pidof x && /usr/sbin/keepalived -D",
            "sudo sh <<EOF\nsystemctl stop keepalived\nEOF",
            "cat <<EOF\nx\nEOF\npkill keepalived",
            "((n = 1 << n))\npkill keepalived",
            '#!/usr/bin/python3\nsubprocess.call(["systemctl", "stop", "keepalived"])',
            "pkill -9 keep",
            "killall -r 'keep.*'",
            'kill $(pgrep -f "keepalived -D")',
            "ps ax | grep keep | cut -c1-7 | xargs kill",
            'end() {\n local unit=$1\n service "$unit" stop\n}\nend nginx\nend keepalived',
            "function unit {\n systemctl $1 keepalived\n}\nunit stop",
            'run() { "$@" >/dev/null; }\nrun pkill keepalived',
            "start-stop-daemon --stop --name keepalived",
            "echo 'systemctl stop keepalived' | at now",
            "su -c 'stop keepalived'",
            "declare -r S=${S:-keepalived}\nsystemctl stop $S",
            "read -r pid </run/keepalived.pid\nkill $pid",
            "kill -HUP $(pidof keepalived); exit 1",
        ):
            assert_that(lost_failovers(self.script(body)), has_length(1), body)

    def test_enabling_keepalived_with_now_starts_it(self):
        for body in ("systemctl enable --now keepalived", "systemctl --now enable keepalived"):
            assert_that(unwanted_starts(self.script(body)), has_length(1), body)
        for body in ("systemctl disable --now keepalived", "systemctl enable keepalived"):
            assert_that(unwanted_starts(self.script(body)), empty(), body)

    def test_script_is_found_behind_an_interpreter(self):
        argv = ["timeout", "5", "/bin/bash", "-e", *self.script(RESTART_FIRST)]
        assert_that(lost_failovers(argv)[0].message, contains_string("check.sh:8 stops"))

    def test_script_that_fails_there_or_leaves_keepalived_alone_passes(self):
        for body in (
            "pidof x || { systemctl stop keepalived; exit 1; }",
            "if ! pidof x; then\n killall keepalived\n logger gone\n exit 2\nfi",
            "# systemctl stop keepalived",
            'echo "stop keepalived; now" >> /var/log/keepalived.log',
            "systemctl stop nginx > /etc/keepalived/out",
            "killall -0 keepalived",
            "sudo -u keepalived service web start",
            "su -s /bin/sh keepalived -c 'systemctl start web'",
            "runuser -u keepalived -- service web start",
            "killall -q -0 keepalived",
            "kill -USR1 $(cat /run/keepalived.pid)",
            "kill -s $(keepalived --signum=DATA) $(cat /run/keepalived.pid)",
            "keepalived --config-test",
            'log() { echo "$1" >>/x; }\nlog "run systemctl start keepalived to recover"',
            'TEXT="keepalived: down"\n/opt/page restart "$TEXT"',
            "ps ax | grep nginx | grep -v keepalived | xargs kill",
            "mysqladmin ping | grep alive | xargs kill",
            '#!/usr/bin/python3\n"""\nUsed by keepalived to start a failover.\n"""',
            "if ! pidof x; then killall keepalived; exit -1; fi",
            "systemctl start nginx 2>&1 | logger -t keepalived",
            "LOG=/var/log/keepalived\nsystemctl stop nginx >>$LOG",
            "mail root <<'EOF'\nPlease start keepalived\nEOF",
            '{ [ -z "${FLIP_NODE-}" ] || exit 0; systemctl start keepalived; }',
            '#!/usr/bin/python3\nif "FLIP_NODE" in environ: sys.exit(1)\nrun("pkill keepalived")',
        ):
            assert_that(lost_failovers(self.script(body)), empty(), body)

    def test_failure_must_reach_flip_through_calls_and_subshells(self):
        """The shell itself says which callers pass the status on."""
        stop = "true stop keepalived; exit 1"
        (other,) = self.script(stop.replace("true", "/bin/true"), "other.sh")
        for call in (f"sh {other}", f"(/bin/{stop})", f"sh -c '/bin/{stop}'"):
            for form in (
                "CALL",
                "CALL &",
                "CALL\nexit 0",
                "CALL\necho done",
                "CALL | cat",
                "CALL || true",
                "CALL || exit\ntrue",
                "CALL || exit 1\ntrue",
                "CALL || exit 512\ntrue",
                "CALL || { echo down; exit 1; }\ntrue",
                "CALL; exit $?; true",
                "CALL; echo down; exit 2",
                "if ! CALL; then exit 1; fi; true",
                "if ! CALL; then echo down; fi",
                "if true; then\n CALL\nfi",
                "if true; then\n CALL\nfi\ntrue",
                "( CALL )",
                "( CALL ); true",
                f". {other}; CALL || exit 1",
            ):
                argv = ["/bin/sh", *self.script(body := form.replace("CALL", call))]
                status = subprocess.run(argv, capture_output=True, check=False).returncode
                assert_that(bool(lost_failovers(argv)), equal_to(status == 0), body)

    def test_failure_must_leave_groups_loops_and_functions(self):
        stop = "/bin/true stop keepalived; exit 1"
        for form in (
            "{ STOP; }; true",
            "{ STOP; } | cat",
            "{ STOP; } &",
            "if true; then STOP; fi | cat",
            "for x in 1; do STOP; done; true",
            "for x in 1; do STOP; done | cat",
            "echo | while read x; do STOP; done",
            "echo | while read x; do STOP; done; true",
            "main() { STOP; }; main; true",
            "main()\n{\nSTOP\n}\nmain 2>&1 | cat",
            "main() { STOP; }; main &",
            "down() { STOP; }; main() { down; main; }; ( main ); true",
            "main() { case x in (x) STOP;; esac; }; main; true",
        ):
            argv = ["/bin/sh", *self.script(form.replace("STOP", stop))]
            status = subprocess.run(argv, capture_output=True, check=False).returncode
            assert_that(bool(lost_failovers(argv)), equal_to(status == 0), form)

    def test_failure_must_leave_a_command_substitution(self):
        stop = "/bin/true stop keepalived; exit 1"
        (other,) = self.script(stop, "other.sh")
        for definition, call in (("", f"sh {other}"), (f"down() {{ {stop}; }}", "down")):
            for form in (
                "x=$(CALL)",
                "x=$(CALL); echo $x",
                "x=`CALL`; echo $x",
                "x=$(CALL) || exit 1; echo $x",
                "if ! x=$(CALL); then exit 1; fi; echo $x",
                "export x=$(CALL) || exit 1",
                'echo "$(CALL)"',
                'echo "$(CALL)"; exit 1',
                'CALL "$(date)"',
                "x=$(CALL | tail -1) || exit 1",
                "x=$(CALL) y=$(date) || exit 1",
            ):
                body = f"{definition}\n{form.replace('CALL', call)}"
                argv = ["/bin/sh", *self.script(body)]
                status = subprocess.run(argv, capture_output=True, check=False).returncode
                assert_that(bool(lost_failovers(argv)), equal_to(status == 0), body)

    def test_substitution_among_arguments_must_become_an_assignment(self):
        body = 'down() { pkill keepalived; exit 1; }\necho "$(down)"'
        (obstacle,) = lost_failovers(self.script(body))
        assert_that(obstacle.message, contains_string("assign its output to a variable"))

    def test_name_that_begins_like_exit_does_not_end_the_script(self):
        for statement in ("exit_code=1", "return_code=1", "exit=1", "execute-alert"):
            body = f"pkill keepalived\n{statement}\nexit 1"
            assert_that(lost_failovers(self.script(body)), empty(), body)

    def unjudged(self, body, notifies=False):
        """Return the places that the user is asked to review, without their directory."""
        notes = remarks(effects(self.script(body)), notifies=notifies)
        places = {str(location) for note in notes for location in note.locations}
        return sorted(place.removeprefix(f"{self.directory}/") for place in places)

    def test_every_command_of_a_check_that_is_not_known_to_be_harmless_is_remarked(self):
        for command in (
            "kill 1",
            "supervisorctl stop all",
            "reboot",
            "systemctl reboot",
            "ip addr del 10.0.0.1/24 dev eth0",
            "sudo -u root never-heard-of-it",
            "sv down keepalived",
            "echo b >/proc/sysrq-trigger",
            "echo reboot | sh",
            """ps ax | awk '{system("reboot")}'""",
            "curl -sX POST localhost/power",
            "x=$(reboot)",
        ):
            body = f"pidof web && exit\n{command}\nsleep 1\n{command}"
            assert_that(self.unjudged(body), equal_to(["check.sh:3", "check.sh:5"]), command)

    def test_remark_names_the_script_that_has_the_command(self):
        self.script("#!/usr/bin/python3\nos.sync()\nos.reboot()", "other.py")
        self.script("reboot", "other.sh")
        places = self.unjudged("./other.py\nsudo -u root ./other.sh\nsh -c reboot")
        assert_that(places, equal_to(["check.sh:4", "other.py:2", "other.sh:2"]))

    def test_commands_that_only_look_or_that_flip_skips_are_not_remarked(self):
        for body in (
            "killall -0 web || netstat -lntp | awk '{print $4}' | grep -q :80",
            "exec 2>>/var/log/x; cd /; curl -fsS localhost >>$LOG.log || exit 1",
            "up() { pidof web; }; up",
            "pidof web || { pkill keepalived; exit 1; }",
            '[ -z "${FLIP_NODE-}" ] || exit 1; reboot',
        ):
            assert_that(self.unjudged(body), empty(), body)

    def test_notify_script_is_remarked_only_for_unknown_uses_of_keepalived(self):
        body = "sv up keepalived\nsv up web | logger -t keepalived\ndocker start lb-keepalived"
        assert_that(self.unjudged(body, notifies=True), equal_to(["check.sh:2", "check.sh:4"]))

    def test_proposed_edit_fails_under_flip_and_still_stops_keepalived(self):
        stop = "systemctl stop keepalived"
        start = 'systemctl() { /bin/true "$@"; echo stopped; }\n'
        for body in (f'if [ "$1" = down ]; then\n {stop}\nfi', f'[ "$1" = down ] && {stop}'):
            (obstacle,) = lost_failovers(self.script(start + body))
            edited = self.script(start + body.replace(stop, obstacle.message.split("with: ")[1]))
            assert_that(lost_failovers(edited), empty())
            for state, environment, result in (
                ("up", {"FLIP_NODE": "a"}, (0, b"")),
                ("down", {"FLIP_NODE": "a"}, (1, b"")),
                ("down", {}, (0, b"stopped\n")),
            ):
                argv = ["/bin/sh", *edited, state]
                done = subprocess.run(argv, env=environment, capture_output=True, check=False)
                assert_that((done.returncode, done.stdout), equal_to(result))


class PrivilegeTests(ScriptCase):
    def test_privileged_commands_are_found_with_their_line(self):
        for body, clause in (
            ("if ! killall -0 x; then exit 1; fi", "runs killall -0 x"),
            ('case $3 in "MASTER") /bin/systemctl start x;; esac', "runs /bin/systemctl start x"),
            ("date >>/var/log/x 2>&1", "writes to /var/log/x"),
            ('N="$(docker ps | wc -l)"', "runs docker ps"),
            ("cat /root/.token", "uses /root/.token"),
            ("test -f ~/.ready", "uses ~/.ready"),
            ("pidof x || (killall -0 x)", "runs killall -0 x"),
            ("CTL=/bin/systemctl; $CTL start x", "runs /bin/systemctl start x"),
            ("LOG=/var/log/x; date >>$LOG", "writes to /var/log/x"),
            ("netstat -lntp | grep nginx", "runs netstat -lntp"),
            ("sudo -n pidof x", "runs sudo pidof x"),
            ("[ ! -f /tmp/down ]", f"uses /tmp/down, {PRIVATE}"),
            ("mysql --socket=/tmp/mysql.sock", f"uses /tmp/mysql.sock, {PRIVATE}"),
            ("echo $3 >/var/tmp/state", f"uses /var/tmp/state, {PRIVATE}"),
        ):
            argv = self.script(body)
            assert_that(effects(argv).privileged, has_item(f"{argv[0]}:2 {clause}"))

    def test_file_that_only_root_can_read_is_found(self):
        self.patch(script_effects, "_PRIVATE", ())
        with tempfile.NamedTemporaryFile() as secret:
            for body, problems in (("grep x F", 1), ("read x <F", 1), ("[ -e F ]", 0)):
                argv = self.script(body.replace("F", secret.name))
                assert_that(effects(argv).privileged, has_length(problems), body)

    def test_probes_need_no_privileges(self):
        found = effects(
            self.script(
                'n=$(ps -C x | wc -l)\nif [ "$n" -gt 1 ] && systemctl -q is-active x; then\n'
                ' curl -s localhost &>/dev/null || echo "kill > $((n + 1))" >&2\nfi\n'
                'fail() { echo "see /tmp/x"; exit 1; }\nfunction up {\n ss -ltn\n}\n'
                "ip -4 addr show eth0 | grep -q x || fail; (up)"
            )
        )
        assert_that(found.privileged + found.unknown + found.unread, empty())

    def test_scripts_that_call_each_other_are_read_once(self):
        argv = self.script(f"{self.directory}/check.sh")
        assert_that(effects(argv).sources, has_length(2))

    @settings(max_examples=60)
    @given(st.lists(st.sampled_from([*"'\"`()\\;&|#>\n ", "$(", "kill keepalived", "sh -c "])))
    def test_no_text_is_an_error(self, pieces):
        for obstacle in lost_failovers(["sh", "-c", "".join(pieces)]):
            assert_that(obstacle.message, contains_string("keepalived"))
