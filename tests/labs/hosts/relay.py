"""A host with Postfix, which relays for the other hosts and keeps the mail of ops@example.org."""

from email import message_from_bytes, policy

from cryptography.hazmat.primitives.serialization import Encoding

from tests.labs.hosts.machines import Host, derive_tree
from tests.unit.control.web.certificates import write_pem

NUMBER = 25
ALERT = {"mail": "ops@example.org", "smtp": f"192.0.2.{NUMBER}"}  # the setting that uses the relay
SET_UP = """
useradd --create-home ops
postconf -e inet_interfaces=all inet_protocols=ipv4 mynetworks=192.0.2.0/24 \
    mydestination=example.org home_mailbox=Maildir/ smtpd_peername_lookup=no
systemctl restart postfix@-
"""
PASSWORD = "Xq7password"
TOPIC = "Xq7topic"
TRUST = "cp /mnt/ca.crt /usr/local/share/ca-certificates; update-ca-certificates"
# Port 25 is closed, and 587 takes mail only after STARTTLS and a login.
DEMAND_LOGIN = f"""
cp /mnt/relay.pem /etc/postfix/
echo {PASSWORD} | saslpasswd2 -p -c -u example.org flip
chgrp postfix /etc/sasldb2
printf 'pwcheck_method: auxprop\\nmech_list: PLAIN LOGIN\\n' > /etc/postfix/sasl/smtpd.conf
postconf -MX smtp/inet
postconf -M '587/inet=587 inet n - n - - smtpd'
postconf -e smtpd_tls_security_level=encrypt smtpd_tls_cert_file=/etc/postfix/relay.pem \
    smtpd_tls_key_file=/etc/postfix/relay.pem smtpd_sasl_auth_enable=yes \
    cyrus_sasl_config_path=/etc/postfix/sasl \
    smtpd_client_restrictions=permit_sasl_authenticated,reject \
    smtpd_helo_restrictions=reject_non_fqdn_helo_hostname
systemctl restart postfix@-
systemd-run python3 /mnt/ntfy.py
"""
NTFY = """
from http.server import *
class Receiver(BaseHTTPRequestHandler):
    def do_POST(self):
        with open("/mnt/notifications", "ab") as file:
            file.write(self.rfile.read(int(self.headers["Content-Length"])) + b"\\n")
        self.send_response(200)
        self.end_headers()
HTTPServer(("", 80), Receiver).serve_forever()
"""


def build_mail_tree(*packages):
    """Return a tree with a mail server, and without a name server for which it would wait."""
    install = (
        f"apt-get -qq update; apt-get -qq install --no-install-recommends {' '.join(packages)}"
    )
    no_resolver = "umount /etc/resolv.conf; : > /etc/resolv.conf"
    return derive_tree(["mail", *packages], f"{install}; apt-get clean; {no_resolver}")


class MailRelay:
    """The relay at 192.0.2.25, which runs once this is constructed."""

    packages = ("postfix",)

    def __init__(self, network):
        self.host = Host(network, NUMBER)
        self.host.tree = build_mail_tree(*self.packages)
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


class SecureRelay(MailRelay):
    """The relay with a login, whose authority is in /mnt/ca.crt, beside a stand-in for ntfy."""

    packages = ("postfix", "libsasl2-modules", "sasl2-bin")

    def __init__(self, network):
        super().__init__(network)
        self.shared = network.shared
        authority = write_pem(self.shared / "ca.pem", "Test CA")
        write_pem(self.shared / "relay.pem", "relay", issuer=authority, address=self.host.address)
        (self.shared / "ca.crt").write_bytes(authority[1].public_bytes(Encoding.PEM))
        (self.shared / "password").write_text(f"{PASSWORD}\n")
        (self.shared / "ntfy.url").write_text(f"ntfy://{self.host.address}/{TOPIC}\n")
        (self.shared / "ntfy.py").write_text(NTFY)
        (self.shared / "notifications").touch()
        self.host.run(DEMAND_LOGIN)

    def options(self):
        """Return the options of ``flip init`` that use both."""
        return (
            f"--alert ops@example.org --smtp {self.host.address} --smtp-user flip@example.org"
            " --smtp-password-file /mnt/password --alert file:/mnt/ntfy.url"
        )

    def logins(self):
        """Return the number of attempts to log in."""
        return self.host.run("journalctl").count(" auth=")

    def notifications(self):
        """Return the bodies of the requests to ntfy."""
        return (self.shared / "notifications").read_text().splitlines()
