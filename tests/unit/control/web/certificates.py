"""Keys and certificates for tests of HTTPS."""

from datetime import UTC, datetime, timedelta
from ipaddress import ip_address

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
)


def write_pem(
    file,
    name,
    *,
    key=None,
    issuer=None,
    days=(-1, 30),
    encrypted=None,
    host=None,
    address="127.0.0.1",
):
    """Write a key and its certificate for `address`; return both, for use as an `issuer`.

    :param issuer: None for a self-signed CA.
    :param days: the start and the end of the validity, relative to now.
    :param encrypted: the `PrivateFormat` of a key with a passphrase.
    :param host: the host name to certify instead.
    """
    key = key or ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
    signer, signer_name = (issuer[0], issuer[1].subject) if issuer else (key, subject)
    start, end = (datetime.now(UTC) + timedelta(days=offset) for offset in days)
    certified = x509.DNSName(host) if host else x509.IPAddress(ip_address(address))
    names = x509.SubjectAlternativeName([certified])
    # Python's default verification requires the key identifiers, and the usage of a CA's key.
    own_id = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    signer_id = x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key())
    usage = x509.KeyUsage(
        digital_signature=True,
        key_encipherment=True,
        key_cert_sign=issuer is None,
        content_commitment=False,
        data_encipherment=False,
        key_agreement=False,
        crl_sign=False,
        encipher_only=False,
        decipher_only=False,
    )
    certificate = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(signer_name)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(start)
        .not_valid_after(end)
        .add_extension(x509.BasicConstraints(ca=issuer is None, path_length=None), critical=True)
        .add_extension(names, critical=False)
        .add_extension(own_id, critical=False)
        .add_extension(signer_id, critical=False)
        .add_extension(usage, critical=True)
        .sign(signer, SHA256())
    )
    encryption = BestAvailableEncryption(b"passphrase") if encrypted else NoEncryption()
    file.write_bytes(
        key.private_bytes(Encoding.PEM, encrypted or PrivateFormat.PKCS8, encryption)
        + certificate.public_bytes(Encoding.PEM)
    )
    return key, certificate
