"""The directory tls/, which has the CA, the certificates, their roles and the cluster's records.

In addition to the files of "nsqctl tls", it contains:

    previous/NAME.SERIAL.pem  replaced certificates, which stay valid until they expire or are revoked
    haproxy/NAME.pem          an application's certificate and key in one file
    versions/SHA256           an empty file for each version of ca.pem and users.toml that a run has seen here
    retired/HOST              the names of a retired host's certificates
    policies-pending          exists until a new cluster has its default policies
"""

from __future__ import annotations

import datetime
import hashlib
import re
import shlex
import tempfile
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from package import Package, run
from refusal import Refusal

# The health checks warn 30 days before an expiry.
RENEW_WITHIN = datetime.timedelta(days=60)
# Publishers reach an nsqd through HAProxy, at 127.0.0.1. Node.js then verifies the name localhost.
LOOPBACK = {"nsqlookupd": ["127.0.0.1"], "nsqd": ["127.0.0.1", "localhost"]}


def _blocks(text: str, kind: str) -> list[bytes]:
    return [block.encode() for block in re.findall(f"-----BEGIN {kind}-----.*?-----END {kind}-----", text, re.DOTALL)]


def _expiry(certificate: x509.Certificate) -> datetime.datetime:
    # The first attribute exists since cryptography 42, which deprecates the second.
    expiry: datetime.datetime = getattr(certificate, "not_valid_after_utc", None) or certificate.not_valid_after
    return expiry.replace(tzinfo=datetime.timezone.utc)


def _names(certificate: x509.Certificate) -> list[str]:
    """Returns the host names and IP addresses."""
    alternatives = [e.value for e in certificate.extensions if isinstance(e.value, x509.SubjectAlternativeName)]
    return [str(name.value) for names in alternatives for name in names if isinstance(name, (x509.DNSName, x509.IPAddress))]


def _pem(certificate: x509.Certificate) -> bytes:
    return certificate.public_bytes(serialization.Encoding.PEM)


class Bundle:
    """The CAs and revocations in a ca.pem."""

    def __init__(self, text: str) -> None:
        self.cas = [x509.load_pem_x509_certificate(block) for block in _blocks(text, "CERTIFICATE")]
        self._lists = [x509.load_pem_x509_crl(block) for block in _blocks(text, "X509 CRL")]

    def contains(self, ca: x509.Certificate) -> bool:
        return any(own.fingerprint(hashes.SHA256()) == ca.fingerprint(hashes.SHA256()) for own in self.cas)

    def revoked(self, cas: list[x509.Certificate]) -> set[int]:
        """Returns the serial numbers that cas have revoked."""
        keys = [ca.public_key() for ca in cas]
        lists = [crl for crl in self._lists if any(crl.is_signature_valid(key) for key in keys)]  # type: ignore[arg-type]  # a CA's key can sign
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

    def retired_names(self) -> set[str]:
        """Returns the names of the retired hosts' certificates."""
        return {name for path in self.directory.glob("retired/*") for name in path.read_text().split()}

    def exists(self) -> bool:
        return (self.directory / "ca.key").exists() and (self.directory / "ca.pem").exists()

    def require_plain_files(self) -> None:
        """Refuses encrypted files, which neither nsqctl nor the daemons can read."""
        vaulted = []
        for path in sorted(filter(Path.is_file, [*self.directory.glob("*"), *self.directory.glob("previous/*")])):
            content = path.read_bytes() if path.suffix in (".key", ".pem", ".toml") else b""
            name = Path("tls", path.relative_to(self.directory))
            if content.startswith(b"$ANSIBLE_VAULT"):
                vaulted.append(str(name))
            if re.search(b"BEGIN ENCRYPTED PRIVATE KEY|Proc-Type: 4,ENCRYPTED", content):
                raise Refusal(f"{name} is encrypted with a passphrase, which the playbook does not support; "
                              f"run: openssl pkey -in {name} -out {name}.plain && mv {name}.plain {name}")

        if vaulted:
            raise Refusal("tls/ has files that are encrypted with Ansible Vault, which the playbook does not support; "
                          f"run: ansible-vault decrypt {shlex.join(vaulted)}")

    def has_had(self, sha256: str) -> bool:
        """Reports whether ca.pem or users.toml has, or has had, the content with that digest."""
        return sha256 in self._versions() or (self.directory / "versions" / sha256).exists()

    def record_versions(self) -> None:
        (self.directory / "versions").mkdir(exist_ok=True)
        for sha256 in self._versions():
            (self.directory / "versions" / sha256).write_text("")

    def combined(self, name: str) -> Path:
        """Returns a file with the certificate and the key of name."""
        path, text = self.directory / "haproxy" / f"{name}.pem", self.read(name + ".pem") + self.read(name + ".key")
        if not path.exists() or path.read_bytes() != text.encode():
            path.parent.mkdir(exist_ok=True)
            path.write_bytes(text.encode())
        return path

    def read(self, name: str) -> str:
        return (self.directory / name).read_bytes().decode()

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
                hosts = [n for n in _names(self._load(path)) if n not in (name, *LOOPBACK["nsqd"])]
                found.update({host: int(match[1]) for host in hosts[:1]})
        return found

    def collect(self, host: str, texts: list[str]) -> None:
        """Saves the valid certificates of a host that this directory lacks, so that a revocation covers them."""
        known = {self._load(path).serial_number for path in self._certificates("*")}
        for block in (block for text in texts for block in _blocks(text, "CERTIFICATE")):
            try:
                certificate = x509.load_pem_x509_certificate(block)
            except ValueError:
                continue  # a damaged file grants no access
            name = "".join(str(part.value) for part in certificate.subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME))
            if certificate.serial_number in known or not re.fullmatch(r"[\w-]+", name) or not self._has_issued(certificate):
                continue

            path = self._previous(name, certificate)
            path.write_bytes(_pem(certificate))
            known.add(certificate.serial_number)
            self.changes.append(f"save the certificate of {name} on {host} as previous/{path.name}")

            # The certificate may be older than a revocation of its name.
            if any(self._is_revoked(other) for other in self._certificates(name)):
                self._revoke(path)

    def complete_revocations(self) -> None:
        """Revokes the predecessors of each revoked certificate, because a thief of its key may have theirs too."""
        for path in sorted(self.directory.glob("*.pem")):
            if any(self.directory.glob(f"previous/{path.stem}.*.pem")) and self._is_revoked(path):
                self._revoke_all(path.stem)

    def has_revoked(self, text: str) -> bool:
        """Reports whether text is a certificate that this directory has revoked."""
        try:
            certificate = x509.load_pem_x509_certificate(text.encode())
        except ValueError:
            return False
        bundle = self.bundle()
        return certificate.serial_number in bundle.revoked(bundle.cas)

    def provide(self, name: str, addresses: list[str], flags: list[str]) -> None:
        """Ensures that name has a valid certificate, and the role and topics in flags. A renewal keeps further addresses."""
        path = self.directory / f"{name}.pem"
        reason = self._reason_to_replace(path, addresses) if path.exists() else "it is missing"
        if reason:
            further = _names(self._load(path)) if path.exists() else []
            addresses = addresses + [address for address in further if address not in (name, *addresses)]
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

    def _versions(self) -> list[str]:
        paths = [self.directory / "ca.pem", self.directory / "users.toml"]
        return [hashlib.sha256(path.read_bytes()).hexdigest() for path in paths if path.exists()]

    def _certificates(self, name: str) -> list[Path]:
        """Returns the current and the previous certificates of name, which may be a pattern."""
        paths = [*self.directory.glob(f"{name}.pem"), *self.directory.glob(f"previous/{name}.*.pem")]
        return [path for path in sorted(paths) if _blocks(path.read_text(), "CERTIFICATE")]

    def _has_issued(self, certificate: x509.Certificate) -> bool:
        """Reports whether the certificate is from this directory's CA, and is neither expired nor revoked."""
        bundle = self.bundle()
        if certificate.serial_number in bundle.revoked(bundle.cas) or bundle.contains(certificate):
            return False
        with tempfile.TemporaryDirectory() as directory:
            Path(directory, "ca.pem").write_bytes(_pem(bundle.cas[0]))
            Path(directory, "found.pem").write_bytes(_pem(certificate))
            return run(self._package.nsqctl, "tls", "show", Path(directory, "found.pem"), allow=1).returncode == 0

    def _is_revoked(self, path: Path) -> bool:
        bundle = self.bundle()
        return self._load(path).serial_number in bundle.revoked(bundle.cas)

    def _reason_to_replace(self, path: Path, addresses: list[str]) -> str:
        certificate, bundle = self._load(path), self.bundle()
        if self._is_revoked(path):
            return "it is revoked"

        due = _expiry(certificate) - datetime.datetime.now(datetime.timezone.utc) < RENEW_WITHIN
        if due and _expiry(certificate) >= _expiry(bundle.cas[0]):
            raise Refusal(f"cannot renew {path.name}, because the CA expires on {_expiry(bundle.cas[0]):%Y-%m-%d}; rotate the CA")
        if due:
            return f"it expires on {_expiry(certificate):%Y-%m-%d}"

        missing = [address for address in addresses if address not in _names(certificate)]
        return f"it lacks the name {missing[0]}" if missing else ""

    def _previous(self, name: str, certificate: x509.Certificate) -> Path:
        (self.directory / "previous").mkdir(exist_ok=True)
        return self.directory / "previous" / f"{name}.{certificate.serial_number:x}.pem"

    def _set_aside(self, name: str) -> None:
        path = self.directory / f"{name}.pem"
        if path.exists():
            path.rename(self._previous(name, self._load(path)))
        (self.directory / f"{name}.key").unlink(missing_ok=True)
        (self.directory / "haproxy" / f"{name}.pem").unlink(missing_ok=True)

    def _revoke_all(self, name: str) -> None:
        for path in self._certificates(name):
            if not self._is_revoked(path):
                self._revoke(path)

    def _revoke(self, path: Path) -> None:
        self._tls("revoke", str(path))
        self.changes.append(f"revoke {path.relative_to(self.directory)}, because another certificate of that name is revoked")

    def _tls(self, *arguments: str) -> None:
        run(self._package.nsqctl, "tls", *arguments, f"--dir={self.directory}")

    @staticmethod
    def _load(path: Path) -> x509.Certificate:
        try:
            return x509.load_pem_x509_certificate(path.read_bytes())
        except ValueError as error:
            raise Refusal(f"tls/{path.name} is not a certificate; delete it to issue a new one") from error
