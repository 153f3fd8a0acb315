"""An owner whose release never ends, which `tests.labs.watchdog.drivers` runs in a guest."""

import subprocess
import sys
import time
from pathlib import Path

from flip.guard.device import BOOT_ID, DEFAULT, LinuxWatchdog
from flip.guard.device_keeper import DeviceKeeper
from flip.guard.fence import SERVING, UnusableDevice, required_lease, wanted_timeout

POINT = ("db", "disk")


def main(caller: str, lease: int, modules: list[str]) -> None:
    """Renew a lease for its own length, and print its age until the reset.

    :param caller: the boot ID of the machine that must not be reset.
    """
    boot = Path(BOOT_ID).read_text().strip()
    if caller == boot or len(caller) != len(boot) or Path(DEFAULT).exists():
        sys.exit("refusing to run: this is not a guest without a watchdog device of its own")
    subprocess.run(["/usr/sbin/modprobe", "-a", *modules], check=True)
    device = LinuxWatchdog("/run")
    try:
        print("requires", required_lease(device.inspect(DEFAULT).delay), flush=True)
    except UnusableDevice as error:
        sys.exit(str(error))
    keeper = DeviceKeeper(time.monotonic, device)
    keeper.use(DEFAULT, wanted_timeout(lease))
    keeper.act(locked=True)

    def renew() -> float:
        now = time.monotonic()
        keeper.extend({POINT: now + lease})
        keeper.serve_until([(POINT, now + lease * SERVING)])
        return now

    began = renewed = renew()
    if refusal := keeper.admit(POINT):
        sys.exit(refusal)
    while (now := time.monotonic()) < renewed + 2 * lease:
        if now < began + lease:
            renewed = renew()
        else:
            print(f"age {now - renewed:.2f}", flush=True)
        keeper.act(locked=True)
        time.sleep(0.05)


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), sys.argv[3:])
