"""Certificates with the flaws that private authorities have, and a host's store for them."""

import ssl
from datetime import UTC, datetime, timedelta
from functools import cache
from hashlib import sha1
from ipaddress import ip_address
from itertools import count
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa
from cryptography.hazmat.primitives.hashes import SHA1, SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

HOST = "api.flip.test"
USAGES = (
    "digital_signature content_commitment key_encipherment data_encipherment key_agreement"
    " key_cert_sign crl_sign encipher_only decipher_only"
)
SHA256_WITH_RSA = bytes.fromhex("2a864886f70d01010b")
SHA1_WITH_RSA = bytes.fromhex("2a864886f70d010105")

_numbers = count()


class Issued(NamedTuple):
    key: object
    subject: x509.Name
    pem: str


@cache
def rsa_key(bits):
    return rsa.generate_private_key(65537, bits)


def authority(issuer=None, **changes):
    """Return the certificate of an authority; see `issue`."""
    defaults = {"name": f"ca {next(_numbers)}", "names": (), "ca": True, "usage": "key_cert_sign"}
    return issue(issuer, **defaults | changes)


def issue(
    issuer,
    *,
    name="server",
    names=(HOST,),
    key=None,
    ca=False,
    is_critical=True,
    usage="digital_signature key_encipherment",
    has_identifiers=True,
    extensions=(),
    days=(-1, 30),
    is_v1=False,
    has_sha1=False,
):
    """Return a certificate that follows RFC 5280, except as the arguments say.

    :param issuer: None for a self-signed one.
    :param names: the subjectAltName.
    :param ca: None omits the basic constraints, which `is_critical` describes.
    :param has_sha1: needs an issuer with an RSA key.
    """
    key = key or ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
    signer = issuer or Issued(key, subject, "")
    start, end = (datetime.now(UTC) + timedelta(days=offset) for offset in days)
    serial = x509.random_serial_number()
    builder = x509.CertificateBuilder(signer.subject, subject, key.public_key(), serial, start, end)
    added = [(extension, False) for extension in extensions]
    if names:
        added.append((x509.SubjectAlternativeName(map(_general_name, names)), False))
    if ca is not None:
        added.append((x509.BasicConstraints(ca, None), is_critical))
    if usage:
        added.append((x509.KeyUsage(*(word in usage for word in USAGES.split())), True))
    if has_identifiers:
        signer_id = x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.key.public_key())
        own_id = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
        added += [(signer_id, False), (own_id, False)]
    for extension, critical in () if is_v1 else added:
        builder = builder.add_extension(extension, critical)
    if is_v1:
        builder._version = x509.Version.v1  # the library offers only version 3
    digest = None if isinstance(signer.key, ed25519.Ed25519PrivateKey) else SHA256()
    certificate = builder.sign(signer.key, digest)
    der = certificate.public_bytes(Encoding.DER)
    if has_sha1:  # nor does it sign certificates with this
        content = certificate.tbs_certificate_bytes.replace(SHA256_WITH_RSA, SHA1_WITH_RSA)
        signature = signer.key.sign(content, padding.PKCS1v15(), SHA1())
        der = der.replace(SHA256_WITH_RSA, SHA1_WITH_RSA).replace(certificate.signature, signature)
    return Issued(key, subject, ssl.DER_cert_to_PEM_cert(der))


def _general_name(name):
    return x509.IPAddress(ip_address(name)) if name[0].isdigit() else x509.DNSName(name)


def server_context(file, leaf, *chain, ciphers="DEFAULT"):
    """Return the context of a server; other `ciphers` limit it to TLS 1.2."""
    key = leaf.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    file.write_text(key.decode() + "".join(issued.pem for issued in (leaf, *chain)))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.set_ciphers(f"{ciphers}:@SECLEVEL=0")
    if ciphers != "DEFAULT":
        context.maximum_version = ssl.TLSVersion.TLSv1_2
    context.load_cert_chain(file)
    return context


def add_to_bundle(file, issued):
    file.parent.mkdir(parents=True, exist_ok=True)
    with file.open("a") as bundle:
        bundle.write(issued.pem)


def add_to_directory(directory, issued):
    """Store a certificate as `openssl rehash` does. Its name must be short, and in lower case."""
    digest = sha1(issued.subject.public_bytes()[2:]).digest()
    add_to_bundle(directory / f"{digest[3::-1].hex()}.0", issued)
