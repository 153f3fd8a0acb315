"""Interactive shells on a pseudo-terminal, for tests of completion."""

import os
import pty
import re
import select
import subprocess

from tests.support.waiting import wait_until

PROMPT = b"<ready>"
COMMANDS = {"bash": ["bash", "--norc", "--noprofile", "-i"], "zsh": ["zsh", "-f", "-i"]}
LOAD = {
    "bash": "source {script}",
    "zsh": "bindkey -e; fpath=({script.parent} $fpath); autoload compinit; compinit -uD",
}


class InteractiveShell:
    """A shell that has loaded a completion script."""

    def __init__(self, case, name, script, directory, environment):
        self._terminal, device = pty.openpty()
        case.addCleanup(os.close, self._terminal)
        process = subprocess.Popen(
            ["setsid", "--ctty", *COMMANDS[name]],
            stdin=device,
            stdout=device,
            stderr=device,
            cwd=directory,
            env=environment | {"TERM": "xterm", "HOME": str(directory)},
        )
        os.close(device)
        case.addCleanup(process.wait)
        case.addCleanup(process.kill)
        self.screen = ""
        self.enter(f"PS1='<rea''dy>'; {LOAD[name].format(script=script)}")

    def enter(self, keys):
        """Type a line, and wait for the next prompt. `screen` then has the output."""
        os.write(self._terminal, f"{keys}; echo 'fini''shed'\n".encode())
        output = bytearray()

        def prompts():
            while select.select([self._terminal], [], [], 0)[0]:
                output.extend(os.read(self._terminal, 4096))
            return PROMPT in output.partition(b"finished")[2]

        wait_until(prompts, lambda: f"a prompt after {keys!r}: {output}")
        self.screen = output.decode()

    def words(self, keys):
        """Type a line, and return the words that its command would get."""
        self.enter(f"{keys}\x01printf '\\2%s\\3' \x05")  # Ctrl-A and Ctrl-E
        return re.findall("\x02(.*?)\x03", self.screen)
