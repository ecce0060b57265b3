"""The directory tls/, which has the CA, the certificates, their roles and the cluster's records.

In addition to the files of "nsqctl tls", it contains:

    previous/NAME.SERIAL.pem  replaced certificates, which stay valid until they expire or are revoked
    retired/HOST              the names of a retired host's certificates
    policies-pending          exists until a new cluster has its default policies
"""

from __future__ import annotations

import datetime
import re
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes

from package import Package, run
from refusal import Refusal

# The health checks warn 30 days before an expiry.
RENEW_WITHIN = datetime.timedelta(days=60)


def _blocks(text: str, kind: str) -> list[bytes]:
    return [block.encode() for block in re.findall(f"-----BEGIN {kind}-----.*?-----END {kind}-----", text, re.DOTALL)]


def _expiry(certificate: x509.Certificate) -> datetime.datetime:
    if hasattr(certificate, "not_valid_after_utc"):  # since cryptography 42
        return certificate.not_valid_after_utc
    return certificate.not_valid_after.replace(tzinfo=datetime.timezone.utc)


def _names(certificate: x509.Certificate) -> list[str]:
    return [str(name.value) for name in certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value]


class Bundle:
    """The CAs and revocations in a ca.pem."""

    def __init__(self, text: str) -> None:
        self.cas = [x509.load_pem_x509_certificate(block) for block in _blocks(text, "CERTIFICATE")]
        self._lists = [x509.load_pem_x509_crl(block) for block in _blocks(text, "X509 CRL")]

    def contains(self, ca: x509.Certificate) -> bool:
        return any(own.fingerprint(hashes.SHA256()) == ca.fingerprint(hashes.SHA256()) for own in self.cas)

    def revoked(self, cas: list[x509.Certificate]) -> set[int]:
        """Returns the serial numbers that cas have revoked."""
        lists = [crl for crl in self._lists if any(crl.is_signature_valid(ca.public_key()) for ca in cas)]
        return {entry.serial_number for crl in lists for entry in crl}


class Authority:
    def __init__(self, directory: Path, package: Package) -> None:
        self.directory = directory
        self.changes: list[str] = []
        self.policies_pending = directory / "policies-pending"
        self._package = package

    @staticmethod
    def retired_hosts(directory: Path) -> set[str]:
        return {path.name for path in directory.glob("retired/*")}

    def exists(self) -> bool:
        return (self.directory / "ca.key").exists() and (self.directory / "ca.pem").exists()

    def read(self, name: str) -> str:
        return (self.directory / name).read_text()

    def bundle(self) -> Bundle:
        return Bundle(self.read("ca.pem"))

    def create(self) -> None:
        """Creates the CA and the auth file of a new cluster, unless they exist."""
        if not self.exists():
            self._tls("init")
            self.changes.append("create the CA")
        if not (self.directory / "users.toml").exists():
            # go-nsq presents no certificate for lookups.
            (self.directory / "users.toml").write_text('enforce_topic_permissions = true\nanonymous = "viewer"\n')

    def numbers(self, prefix: str) -> dict[str, int]:
        """Returns the hosts that have, or had before an interrupted renewal, a certificate such as queue1."""
        found = {}
        for path in [*self.directory.glob(f"previous/{prefix}*.pem"), *self.directory.glob(f"{prefix}*.pem")]:
            name = path.name.split(".")[0]
            if match := re.fullmatch(rf"{prefix}([1-9]\d*)", name):
                hosts = [n for n in _names(self._load(path)) if n not in (name, "127.0.0.1")]
                found.update({host: int(match[1]) for host in hosts[:1]})
        return found

    def provide(self, name: str, addresses: list[str], flags: list[str]) -> None:
        """Ensures that name has a valid certificate, and the role and topics in flags."""
        path = self.directory / f"{name}.pem"
        reason = self._reason_to_replace(name) if path.exists() else "it is missing"
        if reason:
            self._set_aside(name)
            self.changes.append(f"issue {path.name}, because {reason}")

        before = self.read("users.toml")
        self._tls("issue", name, *addresses, "--if-missing", *flags)
        if self.read("users.toml") != before and not reason:
            self.changes.append(f"change the permissions of {name}")

    def retire(self, host: str, names: list[str]) -> None:
        for name in names:
            self._revoke_all(name)
        (self.directory / "retired").mkdir(exist_ok=True)
        (self.directory / "retired" / host).write_text("".join(name + "\n" for name in names))

    def _reason_to_replace(self, name: str) -> str:
        certificate, bundle = self._load(self.directory / f"{name}.pem"), self.bundle()
        if certificate.serial_number in bundle.revoked(bundle.cas):
            self._revoke_all(name)  # a thief of the key may also have its predecessors
            return "it is revoked"

        due = _expiry(certificate) - datetime.datetime.now(datetime.timezone.utc) < RENEW_WITHIN
        if due and _expiry(certificate) >= _expiry(bundle.cas[0]):
            raise Refusal(f"cannot renew {name}.pem, because the CA expires on {_expiry(bundle.cas[0]):%Y-%m-%d}; rotate the CA")
        return f"it expires on {_expiry(certificate):%Y-%m-%d}" if due else ""

    def _set_aside(self, name: str) -> None:
        path = self.directory / f"{name}.pem"
        if path.exists():
            (self.directory / "previous").mkdir(exist_ok=True)
            path.rename(self.directory / "previous" / f"{name}.{self._load(path).serial_number:x}.pem")
        (self.directory / f"{name}.key").unlink(missing_ok=True)

    def _revoke_all(self, name: str) -> None:
        bundle = self.bundle()
        revoked = bundle.revoked(bundle.cas)
        for path in [*self.directory.glob(f"{name}.pem"), *self.directory.glob(f"previous/{name}.*.pem")]:
            if self._load(path).serial_number not in revoked:
                self._tls("revoke", str(path))

    def _tls(self, *arguments: str) -> None:
        run(self._package.nsqctl, "tls", *arguments, f"--dir={self.directory}")

    @staticmethod
    def _load(path: Path) -> x509.Certificate:
        try:
            return x509.load_pem_x509_certificate(path.read_bytes())
        except ValueError as error:
            raise Refusal(f"tls/{path.name} is not a certificate; delete it to issue a new one") from error
