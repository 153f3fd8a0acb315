"""The keys and the host that the tests of the Ansible role use."""

from tests.support.launcher import BIN

KEY, NEW_KEY = "Zmlyc3Qga2V5IG9mIHRoZSBwbGF5Ym9vaw", "c2Vjb25kIGtleSBvZiB0aGUgcGxheWJvb2s"
HOST = {"ansible_connection": "local", "ansible_python_interpreter": str(BIN / "python")}
