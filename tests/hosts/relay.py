"""A host with Postfix, which relays for the other hosts and keeps the mail of ops@example.org."""

from email import message_from_bytes, policy

from tests.hosts.machines import Host, derive_tree

NUMBER = 25
ALERT = {"mail": "ops@example.org", "smtp": f"192.0.2.{NUMBER}"}  # the setting that uses the relay
SET_UP = """
useradd --create-home ops
postconf -e inet_interfaces=all inet_protocols=ipv4 mynetworks=192.0.2.0/24 \
    mydestination=example.org home_mailbox=Maildir/ smtpd_peername_lookup=no
systemctl restart postfix@-
"""


def build_mail_tree(package):
    """Return a tree with a mail server, and without a name server for which it would wait."""
    install = f"apt-get -qq update; apt-get -qq install --no-install-recommends {package}"
    no_resolver = "umount /etc/resolv.conf; : > /etc/resolv.conf"
    return derive_tree(["mail", package], f"{install}; apt-get clean; {no_resolver}")


class MailRelay:
    """The relay at 192.0.2.25, which runs once this is constructed."""

    def __init__(self, network):
        self.host = Host(network, NUMBER)
        self.host.tree = build_mail_tree("postfix")
        self.host.power_on()
        self.host.wait_until_booted()
        self.host.run(SET_UP)

    def mails(self):
        """Return the delivered messages, the oldest first."""
        files = (self.host.disk / "files/home/ops/Maildir/new").glob("*")
        ordered = sorted(files, key=lambda file: file.stat().st_mtime)
        return [message_from_bytes(file.read_bytes(), policy=policy.default) for file in ordered]

    def subjects(self):
        """Return the subjects of `mails`."""
        return [mail["Subject"] for mail in self.mails()]
