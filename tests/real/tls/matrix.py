"""Kinds of certificate, and the clients that accept each.

They include all that accept it in the package of 0.5.0 on Debian 12, with Debian's SDKs.
"""

from collections.abc import Mapping
from functools import cache
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed25519

from tests.real.tls.certificates import HOST, Issued, authority, issue, rsa_key

MAIL = {"mail", "starttls"}
CHATS = {"chat", "chat by proxy"}
TWISTED = {"webhook", "webhook by proxy", "check"}
CLOUDS = {"hetzner", "cloud proxy", "ec2", "sts", "keystone", "neutron"}
ALL = MAIL | CHATS | TWISTED | CLOUDS
NONE = set()
ADDRESS = "127.0.0.1"


class Row(NamedTuple):
    """What the host trusts, what the server sends, and the arguments of `TlsCase.accepts`."""

    accepted_by: set[str]
    trusted: Issued
    chain: tuple[Issued, ...]
    options: Mapping[str, str] = {}
    is_bundled: bool = True


def row(accepted_by, issuer=None, *, host=HOST, ciphers="DEFAULT", **leaf):
    """Return the row of a certificate that is issued by a trusted authority."""
    issuer = issuer or authority()
    return Row(accepted_by, issuer, (issue(issuer, **leaf),), {"host": host, "ciphers": ciphers})


def self_signed(accepted_by, **fields):
    leaf = authority(**{"names": (HOST,), "usage": None} | fields)
    return Row(accepted_by, leaf, (leaf,))


def intermediate(accepted_by, **fields):
    root = authority()
    middle = authority(root, **fields)
    return Row(accepted_by, root, (issue(middle), middle))


@cache
def matrix():
    """Return the rows by their names."""
    bare = {"ca": None, "usage": None, "has_identifiers": False}
    key = rsa_key(2048)
    rsa_only = {"key": key, "ciphers": "AES128-GCM-SHA256"}
    for_clients = x509.ExtendedKeyUsage([x509.ExtendedKeyUsageOID.CLIENT_AUTH])
    elsewhere = x509.NameConstraints([x509.DNSName("other.test")], None)
    stranger = authority()
    middle = authority(stranger)
    impostor = authority(name="twin")
    return {
        "follows RFC 5280": row(ALL),
        "address": row(ALL, host=ADDRESS, names=[ADDRESS]),
        "wildcard": row(ALL, names=["*.flip.test"]),
        "intermediate": intermediate(ALL),
        "CA only in the hashed directory": row(ALL)._replace(is_bundled=False),
        "CA without key usage": row(ALL, authority(usage=None)),
        "CA with uncritical constraints": row(ALL, authority(is_critical=False)),
        "CA without constraints": row(ALL, authority(ca=None)),
        "no key identifiers": row(ALL, authority(has_identifiers=False), **bare),
        "intermediate without key usage": intermediate(ALL, usage=None),
        "CA of version 1": row(ALL, authority(is_v1=True), **bare),
        "CA signs itself with SHA-1": row(ALL, authority(key=key, has_sha1=True)),
        "self-signed CA as the server": self_signed(ALL),
        "self-signed server": self_signed(ALL, **bare),
        "server may sign certificates": row(ALL, usage="digital_signature key_cert_sign"),
        "valid for 100 years": row(ALL, days=(-1, 36500)),
        "RSA 2048": row(ALL, key=key),
        "P-521": row(ALL, key=ec.generate_private_key(ec.SECP521R1())),
        "Ed25519": row(ALL, key=ed25519.Ed25519PrivateKey.generate()),
        "RSA key only for encipherment": row(ALL, usage="key_encipherment", **rsa_only),
        "server with only CBC and SHA-1": row(ALL, key=key, ciphers="ECDHE-RSA-AES128-SHA"),
        "name only in the CN": row(MAIL | CLOUDS, name=HOST, names=()),
        "server of version 1": row(MAIL | CLOUDS, name=HOST, is_v1=True),
        "wildcard only in the CN": row(MAIL | CLOUDS, name="*.flip.test", names=()),
        "name in the CN, beside an address": row(MAIL, name=HOST, names=[ADDRESS]),
        "address only in the CN": row(CLOUDS, host=ADDRESS, name=ADDRESS, names=()),
        "partial wildcard": row(CLOUDS, names=["a*.flip.test"]),
        "wildcard below a top-level domain": row(CLOUDS, host="api.test", names=["*.test"]),
        "only the intermediate is trusted": Row(ALL - TWISTED, middle, (issue(middle),)),
        "wrong name": row(NONE, names=["other.flip.test"]),
        "wrong name beside the right CN": row(NONE, name=HOST, names=["other.flip.test"]),
        "wrong CN": row(NONE, name="other.flip.test", names=()),
        "wrong address": row(NONE, host=ADDRESS, names=["127.0.0.2"]),
        "wrong address in the CN": row(NONE, host=ADDRESS, name="127.0.0.2", names=()),
        # 0.5.0's clouds accepted this, although it matches a host in each of 256 networks.
        "wildcard for an address": row(NONE, host=ADDRESS, name="*.0.0.1", names=()),
        "wrong address beside the right CN": row(
            NONE, host=ADDRESS, name=ADDRESS, names=["127.0.0.2"]
        ),
        "wildcard for two labels": row(NONE, names=["*.test"]),
        "unknown CA": Row(NONE, authority(), (issue(stranger), stranger)),
        "unknown CA with a trusted name": Row(NONE, authority(name="twin"), (issue(impostor),)),
        "unknown self-signed server": self_signed(NONE)._replace(trusted=authority()),
        "expired": row(NONE, days=(-2, -1)),
        "not yet valid": row(NONE, days=(1, 2)),
        "expired CA": row(NONE, authority(days=(-2, -1))),
        "intermediate that is no CA": intermediate(NONE, ca=False, usage=None),
        "CA that may not sign": row(NONE, authority(usage="digital_signature")),
        "CA for other names": row(NONE, authority(extensions=[elsewhere])),
        "CA for other names than the CN": row(
            NONE, authority(extensions=[elsewhere]), name=HOST, names=()
        ),
        "only for clients": row(NONE, extensions=[for_clients]),
        "RSA 1024": row(NONE, key=rsa_key(1024)),
        "CA with RSA 1024": row(NONE, authority(key=rsa_key(1024))),
        "signed with SHA-1": row(NONE, authority(key=key), has_sha1=True),
    }
