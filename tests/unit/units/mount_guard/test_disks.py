"""How the evictor frees a disk, with real file systems on loop devices."""

import errno
import os
import re
import subprocess
from pathlib import Path
from tempfile import NamedTemporaryFile
from unittest.mock import patch

from hamcrest import assert_that, contains_string, empty, equal_to
from twisted.trial.unittest import SkipTest, SynchronousTestCase

from flip.base.unit_names import escape
from flip.units.mount_guard import disks, guard_files
from tests.support.marks import needs_processes
from tests.support.required import require
from tests.unit.units.mount_guard.namespaces import IN_DISK, SLEEP, NamespaceCase

MARKS = [needs_processes]

DISK_SIZE = 128 * 2**20  # bytes; the least that Btrfs accepts
OPEN_EXCLUSIVELY = "import os; os.open('/mnt/link', os.O_RDONLY | os.O_EXCL)"
# `gate PATH` runs the gate's own command, and `start PATH [OPTIONS]` then mounts the disk.
FUNCTIONS = """
cd "$top"; ln -s "$DEVICE" link
record() { echo "/run/flip-unmount/$(systemd-escape --path "$1")"; }
gate() { sh -c "$GATE" "$(record "$1")"; }
start() { gate "$1"; mount "$DEVICE" "$@"; }
report() {
    survivors
    if "$PYTHON" -c "$OPEN_EXCLUSIVELY" 2> /dev/null; then echo "disk is free"; fi
    if [ ! -e "$(record "$disk")" ]; then echo "release is complete"; fi
}
"""
START = 'start "$disk"; mkdir -p "$disk/data"'
RELEASE = 'umount "$disk"; evict; report'
FREED = "disk is free\nrelease is complete\n"
PRIVATE_COPY = f"""user private 'exec unshare -m sh -c "{SLEEP}"'"""
SUBVOLUMES = (
    'mount "$DEVICE" other; for name in a b; do btrfs -q subvolume create other/$name; done;'
    " umount other"
)


def gate_command():
    template = guard_files.templates()[guard_files.SYSTEMD / "flip-mount@.service"]
    return re.search("ExecStart=sh -c '(.*)'", template)[1].replace("$$", "$")


class DiskCase(NamespaceCase):
    def loop_device(self):
        require("losetup")
        with NamedTemporaryFile() as image:
            image.truncate(DISK_SIZE)
            attach = ["losetup", "--find", "--show", image.name]
            attached = subprocess.run(attach, capture_output=True, text=True)
        if attached.returncode:
            raise SkipTest("this user cannot create loop devices")
        device = attached.stdout.strip()
        self.addCleanup(subprocess.run, ["losetup", "--detach", device], check=True)
        return device

    def make_file_system(self, type, *arguments):
        require(f"mkfs.{type}")
        subprocess.run([f"mkfs.{type}", "-q", *arguments], check=True, capture_output=True)

    def run_with_disk(self, script):
        require("systemd-escape")
        variables = {"GATE": gate_command(), "OPEN_EXCLUSIVELY": OPEN_EXCLUSIVELY}
        return self.run_script(FUNCTIONS + script, DEVICE=self.device, **variables)


class Ext4Case(DiskCase):
    def setUp(self):
        self.device = self.loop_device()
        self.make_file_system("ext4", "-L", f"flip {os.getpid()}", self.device)


class HolderTests(Ext4Case):
    def test_bind_mounts_are_unmounted_and_only_their_users_ended(self):
        output = self.run_with_disk(f"""
            {START}; mkdir "$disk/data/inner"
            mount --bind "$disk/data" other; user bound 'cd other; {SLEEP}'
            user sandboxed 'exec unshare -m --propagation slave sh -c "{SLEEP}"'
            mount --bind --make-private "$disk" root
            mount --bind "$disk/data" root/data/inner
            user reader 'exec < link; {SLEEP}'
            {RELEASE}
        """)
        assert_that(output, contains_string(FREED))
        assert_that(output, contains_string("unmounting /mnt/root, which holds /mnt/link"))
        assert_that(self.survivors(output), equal_to({"sandboxed", "reader"}), output)

    def test_namespaces_that_outlast_the_unmount_are_ended_and_no_others(self):
        output = self.run_with_disk(f"""
            {START}; {PRIVATE_COPY}
            slave='exec unshare -m --propagation slave sh -c'
            user hardened "$slave 'cd \\"$disk\\"; mount --bind data data; cd /; {SLEEP}'"
            user sandboxed "$slave 'mount -t tmpfs none root; {SLEEP}'"
            umount "$disk"
            user unrelated 'exec unshare -m sh -c "mount -t tmpfs /mnt/link \\"$disk\\"; {SLEEP}"'
            evict; report
        """)
        assert_that(output, contains_string(FREED))
        assert_that(self.survivors(output), equal_to({"sandboxed", "unrelated"}))

    def test_users_of_a_lazy_unmount_are_ended(self):
        output = self.run_with_disk(f"""
            {START}; touch "$disk/file"; {IN_DISK}
            user reader 'exec < "$disk/file"; {SLEEP}'
            user socket 'exec "$PYTHON" -c "$BIND_SOCKET"'
            user elsewhere 'cd other; {SLEEP}'
            umount --lazy "$disk"; evict; report
        """)
        assert_that(output, contains_string(FREED))
        assert_that(self.survivors(output), equal_to({"elsewhere"}))

    def test_busy_mount_is_unmounted_and_its_disk_freed_in_one_run(self):
        output = self.run_with_disk(f"{START}; {IN_DISK}; {PRIVATE_COPY}; evict; report")
        assert_that(output, contains_string(FREED))

    def test_mount_that_has_started_without_its_gate_is_freed_too(self):
        output = self.run_with_disk(f'mount "$DEVICE" "$disk"; {PRIVATE_COPY}; {RELEASE}')
        assert_that(output, contains_string(FREED))

    def test_holder_that_cannot_be_removed_is_named_and_fails_the_release(self):
        for holder, reason in {
            "user daemon 'exec unshare -m sh -c \"echo; sleep 600; true\" twistd flip'": (
                "holds /mnt/link, and is never ended"
            ),
            'mount --bind "$disk/data" other; cd other': "keeps /mnt/other busy, and is never",
            "mount --make-private -t tmpfs none root; touch root/pin;"
            " taskset 1 unshare --mount=root/pin true": "the mount namespace at /mnt/root/pin",
        }.items():
            output = self.run_with_disk(f"{START}; {holder}; {RELEASE}")
            assert_that(output, contains_string(reason))
            assert_that(output, contains_string("status 1"))
            assert "release is complete" not in output

    def test_disk_is_found_by_its_label(self):
        output = self.run_with_disk(f"""
            sed -i 's|/mnt/link|LABEL=flip {os.getpid()}|' bin/systemctl
            {START}; {PRIVATE_COPY}; {RELEASE}
        """)
        assert_that(output, contains_string(FREED))


class SharedDiskTests(Ext4Case):
    """The host has further mounts of the disk."""

    def test_earlier_mount_is_left_alone(self):
        output = self.run_with_disk(f"""
            mount "$DEVICE" other; user earlier 'cd other; {SLEEP}'
            {START}; {RELEASE}; mountpoint other
        """)
        assert_that(output, contains_string("because /mnt/other was mounted before"))
        assert_that(output, contains_string("alive earlier\nrelease is complete\n"))

    def test_bind_mount_is_not_earlier_for_a_gate_that_opens_late_or_again(self):
        for script in (
            'mount "$DEVICE" "$disk"; mount --bind "$disk" other; gate "$disk"',
            f'{START}; mount --bind "$disk" other; umount "$disk"; {START}',
        ):
            output = self.run_with_disk(f"{self.guard('/mnt/my disk')}; {script}; {RELEASE}")
            assert_that(output, contains_string(FREED))

    def test_last_listed_mount_frees_the_disk(self):
        output = self.run_with_disk(f"""
            {self.guard("/mnt/my disk")}; {self.guard("/mnt/other")}
            {START}; start /mnt/other; {PRIVATE_COPY}
            {RELEASE}; mountpoint -q other
            disk=/mnt/other; {RELEASE}
        """)
        first, _, last = output.partition("release is complete\n")
        assert_that(first, equal_to("alive private\n"))
        assert_that(last, contains_string(FREED))

    def guard(self, path):
        """Return the commands that make a mount a guarded one."""
        if not Path("/", guard_files.SYSTEMD).is_dir():
            raise SkipTest("this machine has no directory for units")
        directory = f"/{guard_files.SYSTEMD}/{escape(path[1:])}.mount.d"
        line = f"printf '%s' '{guard_files.guard_lines()}' > '{directory}/{guard_files.DROP_IN}'"
        return f"mkdir '{directory}'; {line}"


class BtrfsTests(DiskCase):
    """The unit names the second of two disks, and the kernel shows the first."""

    def setUp(self):
        first, self.device = self.loop_device(), self.loop_device()
        self.make_file_system("btrfs", "--mixed", first, self.device)
        if subprocess.run(["btrfs", "device", "scan", first], capture_output=True).returncode:
            raise SkipTest("this kernel has no Btrfs")

    def test_earlier_subvolume_is_left_alone(self):
        output = self.run_with_disk(f"""
            {SUBVOLUMES}; mount -o subvol=a "$DEVICE" other
            start "$disk" -o subvol=b; {RELEASE}; mountpoint other
        """)
        assert_that(output, contains_string("release is complete"))

    def test_later_subvolume_and_copies_are_removed(self):
        output = self.run_with_disk(f"""
            {SUBVOLUMES}; start "$disk" -o subvol=b; {PRIVATE_COPY}
            mount -o subvol=a "$DEVICE" other; {RELEASE}
        """)
        assert_that(output, contains_string(FREED))
        assert_that(self.survivors(output), empty())


class AnswerTests(SynchronousTestCase):
    """What the kernel's answer means."""

    def setUp(self):
        self.patch(disks, "SYSFS", Path(self.mktemp()))

    def is_held(self, number):
        def refuse(*_):
            raise OSError(number, os.strerror(number))

        with patch.object(os, "open", refuse):
            return disks.BlockDevice("147:0", "/dev/drbd0").is_held()

    def test_only_ebusy_means_held(self):
        assert self.is_held(errno.EBUSY)
        assert not any(map(self.is_held, (errno.EMEDIUMTYPE, errno.ENXIO, errno.ENOENT)))

    def test_disk_below_a_different_device_was_never_mounted(self):
        (disks.SYSFS / "dev/block/147:0/holders/dm-0").mkdir(parents=True)
        assert not self.is_held(errno.EBUSY)
