"""``flip edit`` with a scripted user, against a simulated cluster."""

import builtins
import io
import json
import os
import shlex
import signal
import sys
from contextlib import closing
from pathlib import Path

from hamcrest import (
    assert_that,
    contains_inanyorder,
    contains_string,
    empty,
    equal_to,
    has_entries,
    has_length,
    not_,
    string_contains_in_order,
)
from twisted.internet.defer import maybeDeferred

from flip.cli.changes.editing import dialogue, terminal
from flip.cli.changes.editing.draft import kept_draft
from flip.config.parsing.document import parse
from flip.control import client
from flip.errors import ControlUnavailable, FlipError, RequestRefused
from tests.simulated.scenarios.case import larger
from tests.simulated.steps import await_end
from tests.support.marks import slow
from tests.unit.cli.case import CommandCase
from tests.unit.node.reconfiguration.case import (
    ReconfigurationCase,
    addresses,
    data_of,
    with_data,
    with_system,
)

NEW_KEY = "a different key, which is long enough"


def rewrite(change):
    """Return a visit to the editor that changes the settings."""
    return lambda path: path.write_text(json.dumps(change(parse(path.read_bytes())[0])))


def system(**settings):
    return rewrite(lambda file: with_system(file, **settings))


def replace(old, new):
    return lambda path: path.write_text(path.read_text().replace(old, new))


def look(path):
    """Quit the editor without saving."""


ADD = replace('"c"', '"c", "mine"')


class EditCase(CommandCase, ReconfigurationCase):
    def setUp(self):
        ReconfigurationCase.setUp(self)
        CommandCase.setUp(self)
        self.running(with_data(larger(3, 0), "a", "b", "c"), founded=False)
        self.parent = Path(self.mktemp()).absolute()
        self.parent.mkdir()
        os.environ.update(TMPDIR=str(self.parent), VISUAL="", EDITOR="true")
        self.patch(sys, "stdin", io.StringIO())
        sys.stdin.isatty = self.out.isatty = lambda: True
        self.patch(client, "request", self.request)
        self.patch(builtins, "input", self.answer)
        self.addCleanup(signal.signal, signal.SIGINT, signal.getsignal(signal.SIGINT))
        signal.signal(signal.SIGINT, signal.default_int_handler)  # a reactor may have replaced it
        self.steps = []

    def request(self, path, command, timeout=None, on_progress=None, **request):
        try:
            run = getattr(self.node().parts.config_commands, command)
            return self.result(maybeDeferred(run, request))
        except FlipError as error:
            raise RequestRefused(str(error)) from None

    def answer(self, question):
        print(question)
        if not self.steps:
            raise EOFError
        step = self.steps.pop(0)
        return step() if callable(step) else step

    def edit(self, status, *steps, options=(), words=("edit", "--socket", "control")):
        """Run the command; each step is a visit to the editor, or an answer."""
        self.steps = [*steps]
        assert_that(self.flip(*words, *options), equal_to(status), self.output())
        assert_that(self.steps, empty())

    def resume(self, status, *steps, options=()):
        _, *words = shlex.split(self.err.getvalue().splitlines()[-1])
        self.edit(status, *steps, options=options, words=words)

    def output(self):
        return self.out.getvalue() + self.err.getvalue()

    def assert_said(self, *parts):
        assert_that(self.output(), string_contains_in_order(*parts))

    def drafts(self):
        return [*self.parent.iterdir()]

    def assert_system(self, **settings):
        assert_that(self.committed()["cluster"]["system"]["ip"], has_entries(settings))

    def assert_added(self):
        self.assert_system(data=["a", "b", "c", "mine"])
        assert_that(self.drafts(), empty())


@slow
class DialogueTests(EditCase):
    def setUp(self):
        super().setUp()
        self.patch(terminal, "run_editor", lambda editor, path: self.steps.pop(0)(path))
        self.patch(dialogue, "QUICKEST_USER", 0)

    def meanwhile(self, step, **settings):
        """Return a step during which a different operator changes the system."""

        def both(*path):
            self.apply(with_system(self.committed(), **settings), "n1")
            return step(*path) if path else step

        return both

    def test_copy_is_private_ordered_and_without_the_key(self):
        def inspect(path):
            assert_that(path.parent.stat().st_mode & 0o777, equal_to(0o700))
            assert_that(path.read_text(), string_contains_in_order("servers", '"type"', '"data"'))
            for file in path.parent.iterdir():
                assert_that(file.read_text(), not_(contains_string('"key"')))

        self.apply(with_system(self.file, delay=7))
        self.edit(0, inspect)
        self.assert_said("no setting was edited")
        assert_that(self.drafts(), empty())

    def test_mistake_is_shown_and_can_be_corrected(self):
        self.edit(0, replace('"c"', '"c" "mine"'), "what?", "", replace('" "', '", "'), "y")
        self.assert_said("mine added", "Committed", "flip config --save", "line ", "^")
        self.assert_added()

    def test_settings_that_would_not_be_applied_are_errors(self):
        for change, message in (
            (lambda file: file | {"log_level": "debug"}, "log_level: is node-local"),
            (lambda file: file | {"key_file": "none.key"}, "key_file: is node-local"),
            (lambda file: file | {"key": NEW_KEY}, "flip key --rotate"),
            (lambda file: with_system(file, disabled=True), "flip disable ip"),
            (lambda file: {"servers": file["servers"]}, "cluster: missing; it must"),
            (lambda file: {}, "servers: "),
        ):
            self.edit(2, rewrite(change), "n")
            self.assert_said(message)

    def test_refused_edit_can_be_resumed_with_force(self):
        self.apply(addresses())
        self.world.run(5)
        for machine in self.world.machines.values():
            machine.faults.lacks.add("eht0")
        self.edit(1, replace("eth0", "eht0"), "n")
        self.assert_said("refused")
        self.resume(0, look, "y", options=["--force"])

    def test_error_of_the_node_offers_the_editor(self):
        self.apply(with_system(self.file, exclusive=True))
        self.edit(1, system(voters=["n0"]), "n")

    def test_unedited_copy_is_kept_with_a_recovery_file(self):
        self.edit(1, lambda path: Path(f"{path}.save").touch())
        self.assert_said("unsaved text", ".jsonc.save")

    def test_explicit_false_is_kept(self):
        self.edit(0, self.meanwhile(ADD, disabled=False), "y")
        self.assert_system(disabled=False)

    def test_emptied_file_discards_the_edit(self):
        self.edit(1, lambda path: path.write_text("\n"))
        assert_that(self.drafts(), empty())

    def test_only_typed_comments_get_a_warning(self):
        self.edit(0, replace('"c"', '"c", "x//y",'), options=["--dry-run"])
        assert_that(self.output(), not_(contains_string(dialogue.COMMENTS)))
        self.edit(1, replace('"c"', '"c" /* why */'))
        self.assert_said(dialogue.COMMENTS)
        assert_that(self.drafts(), has_length(2))

    def test_changes_during_the_editor_and_the_question_are_kept(self):
        self.edit(0, self.meanwhile(ADD, delay=7), self.meanwhile("y", hook_timeout=9000), "y")
        self.assert_system(delay=7, hook_timeout=9000)
        self.assert_added()

    def test_change_just_before_the_preview_is_kept(self):
        def request(path, command, **arguments):
            if command == "apply":
                self.apply(with_system(self.committed(), delay=7))
            return self.request(path, command, **arguments)

        self.patch(client, "request", request)
        self.edit(0, ADD, "y")
        self.assert_system(delay=7)

    def test_rotation_is_kept(self):
        self.edit(0, lambda path: (ADD(path), self.apply(self.file | {"key": NEW_KEY})), "y")
        assert_that(self.committed(), has_entries(key=NEW_KEY))

    def test_disabled_system_is_marked_and_stays_disabled(self):
        def inspect(path):
            assert_that(path.read_text(), contains_string("// ip stays disabled"))
            assert_that(path.read_text(), not_(contains_string('"disabled"')))

        self.edit(0, self.meanwhile(ADD, disabled=True), "y")
        self.assert_system(disabled=True)
        self.edit(0, inspect)

    def test_conflict_needs_a_decision_despite_yes_and_force(self):
        mine = system(delay=5, hook_timeout=9000)
        self.edit(4, self.meanwhile(mine, delay=7), "", options=["--yes", "--force"])
        self.assert_said("delay: 5 in the file, 7 in the cluster")
        self.resume(0, look, "k", "y")
        self.assert_system(delay=7, hook_timeout=9000)

    def test_overwriting_covers_only_the_conflict_that_was_shown(self):
        first = self.meanwhile(system(delay=5), delay=7, hook_timeout=9000)
        self.edit(0, first, self.meanwhile("o", delay=8), "o", "y")
        self.assert_system(delay=5, hook_timeout=9000)

    def test_decided_conflict_is_not_asked_again(self):
        self.edit(1, self.meanwhile(system(delay=5), delay=7), "o")
        self.resume(0, look, "y")

    def test_two_different_orders_conflict(self):
        self.edit(0, self.meanwhile(system(data=[*"cab"]), data=[*"bac"]), "k")
        self.assert_system(data=[*"bac"])

    def test_invalid_merge_is_offered_with_both_changes(self):
        first = self.meanwhile(system(type="replicate"), exclusive=True)
        self.edit(2, first, "y", look, "n")
        self.assert_said("edit-2.jsonc", "exclusive")

    def test_interrupted_edit_resumes_without_undoing_later_changes(self):
        self.edit(1, ADD, "n", "n")
        self.resume(1, look)  # the input ends
        for number in (signal.SIGINT, signal.SIGHUP, signal.SIGTERM):
            self.resume(128 + number, look, lambda number=number: signal.raise_signal(number))
        self.apply(with_data(self.file, "a", "c", "theirs"))
        self.resume(1, look)
        self.resume(0, look, "y")
        assert_that(data_of(self.committed()), contains_inanyorder("a", "c", "mine", "theirs"))

    def test_edit_outlasts_a_lost_node_and_an_unknown_outcome(self):
        def unheard(*arguments, **request):
            self.request(*arguments, **request)
            raise ControlUnavailable("gone")

        def lose_contact(*_):
            client.request = unheard
            return "y"

        self.edit(3, ADD, lose_contact)
        self.assert_said("Resume the edit")
        client.request = self.request
        self.resume(1, lose_contact)
        client.request = self.request
        self.resume(0, look)
        self.assert_said("already committed")
        self.assert_added()

    def test_edit_outlasts_a_lost_majority(self):
        self.apply(with_system(self.file, delay=7))
        for id in ("n1", "n2"):
            self.world[id].leave()
            await_end(self.world, self.world[id], 15)
        self.edit(1, ADD, options=["--yes", "--force"])
        self.restart("n1")
        self.resume(0, look, "y")
        self.assert_added()

    def test_save_after_the_preview_is_kept(self):
        def save_again():
            system(delay=5)(self.drafts()[0] / "edit-1.jsonc")
            return "y"

        self.edit(0, ADD, save_again)
        self.resume(0, look, "y")
        self.assert_system(delay=5)

    def test_next_edit_names_a_kept_one(self):
        self.edit(1, ADD)
        command = self.err.getvalue().splitlines()[-1].strip()
        self.edit(0, lambda path: assert_that(path.read_text(), contains_string(command)))

    def test_only_a_private_unused_draft_is_resumed(self):
        def refused(path, reason):
            self.edit(1, options=["--resume", str(path)])
            self.assert_said(reason)

        self.edit(1, ADD)
        [directory] = self.drafts()
        with closing(kept_draft(directory)):
            refused(directory, "in use")
        other_user = self.patch(os, "geteuid", lambda: directory.stat().st_uid + 1)
        refused(directory, "must belong to this user")
        other_user.restore()
        home = directory.rename(self.parent / "home")
        refused(directory, "No such file")
        refused(home, "is not a directory in which")
        home.rename(directory).chmod(0o755)
        refused(directory, "mode 700")


class EditorTests(EditCase):
    """Real processes as editors."""

    def use(self, script):
        os.environ["VISUAL"] = shlex.join(["sh", "-c", script])

    def test_editor_may_replace_the_file_and_use_ctrl_c(self):
        self.use("""kill -INT $PPID; [ $(umask) = 0077 ] && sed -i 's/"c"/&, "mine"/' "$0" """)
        self.edit(0, "y")
        self.assert_added()

    def test_failed_editor_leaves_a_draft_only_if_it_wrote_something(self):
        for count, script in enumerate(("false", 'echo >> "$0"; false', ': > "$0.swp"; kill $$')):
            self.use(script)
            self.edit(1)
            assert_that(self.drafts(), has_length(count))
        self.assert_said("exited with status 1", "killed by signal 15")

    def test_editor_that_returns_at_once_keeps_its_file(self):
        self.patch(dialogue, "QUICKEST_USER", 60)
        self.edit(1)
        self.assert_said("--wait")
        ADD(self.drafts()[0] / "edit-1.jsonc")
        self.resume(0, "y")
        self.assert_added()

    def test_terminated_command_lets_the_editor_save(self):
        self.use("""trap ': > "$0.save"; exit' TERM; sleep .2; kill $PPID
                    for _ in $(seq 200); do sleep .05; done""")
        self.edit(128 + signal.SIGTERM)
        self.assert_said("unsaved text")

    def test_system_editor_is_the_default(self):
        os.environ.update(EDITOR=" ", PATH=str(self.parent))
        for name in ("vi", "editor"):
            (self.parent / name).touch(0o700)
            assert_that(terminal.find_editor(), equal_to([name]))

    def test_without_editor_or_terminal_names_apply(self):
        for environ, reason in (
            ({"EDITOR": "no-such-editor -w"}, "EDITOR names 'no-such-editor'"),
            ({"EDITOR": "'vi"}, "not a valid command"),
            ({"EDITOR": "", "PATH": str(self.parent)}, "No editor"),
            ({"FLIP_CONTAINER": "1"}, "image has no editor"),
        ):
            os.environ.update(environ)
            self.edit(1)
            self.assert_said(reason, "flip apply -")
        sys.stdin.isatty = lambda: False
        self.edit(1)
        self.assert_said("must be a terminal", "docker exec -i flip flip apply -")

    def test_unusable_directory_is_reported(self):
        self.parent.rmdir()
        self.edit(1)
        self.assert_said("TMPDIR")
