"""The certificates of a home that commit 115fec1 left, opened sooner and later."""

from __future__ import annotations

import base64
import datetime
import ipaddress
from typing import TYPE_CHECKING

import pytest
import yaml
from cryptography import x509
from cryptography.x509.verification import ExtensionPolicy, PolicyBuilder, Store, VerificationError

from podwire.cluster.state.authority import Authority
from podwire.cluster.state.credentials import ADMIN, Credentials
from podwire.emulator.base.errors import UsageError
from tests.released.checkout import unpack
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

HOME = ROOT / "tests/released/cluster-1/flannel/home.tar.xz"
HOST = "127.99.0.101"
DAY = datetime.timedelta(days=1)
YEAR = 365 * DAY


class Pki:
    """The certificates of a cluster, and the day they were issued."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.made = self.read("ca").not_valid_before_utc + DAY / 24

    def read(self, name: str) -> x509.Certificate:
        return x509.load_pem_x509_certificate((self.directory / f"{name}.crt").read_bytes())

    def start(self, now: datetime.datetime) -> Credentials:
        """What a control plane does first."""
        return Credentials.make(
            self.directory,
            cluster="flannel",
            server=f"https://{HOST}:6443",
            api_names=[HOST],
            kubelet_hosts=[HOST],
            now=now,
        )

    def files(self, pattern: str) -> dict[str, bytes]:
        return {path.name: path.read_bytes() for path in self.directory.glob(pattern)}


@pytest.fixture
def pki(tmp_path: Path) -> Pki:
    unpack(HOME, tmp_path)
    return Pki(tmp_path / "flannel" / "pki")


def is_trusted(ca: x509.Certificate, cert: x509.Certificate, at: datetime.datetime) -> bool:
    """Return whether a peer that trusts only this authority accepts a certificate at a time."""
    policy = PolicyBuilder().store(Store([ca])).time(at.replace(tzinfo=None))
    try:
        usage = cert.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
        if x509.ExtendedKeyUsageOID.SERVER_AUTH in usage:
            host = x509.IPAddress(ipaddress.ip_address(HOST))
            policy.build_server_verifier(host).verify(cert, [])
        else:
            # Users have no subjectAltName, which clients of the web need.
            policy = policy.extension_policies(
                ca_policy=ExtensionPolicy.webpki_defaults_ca(),
                ee_policy=ExtensionPolicy.permit_all(),
            )
            policy.build_client_verifier().verify(cert, [])
    except VerificationError:
        return False
    return True


def test_a_home_opened_two_years_later_is_good_for_another_year(pki: Pki) -> None:
    old, later = pki.read("ca"), pki.made + 2 * YEAR
    assert not is_trusted(old, pki.read("admin"), later)
    made = pki.start(later)
    for name in ("apiserver", "kubelet", "admin"):
        assert is_trusted(pki.read("ca"), pki.read(name), later)
        assert is_trusted(pki.read("ca"), pki.read(name), later + YEAR)
    assert made.ca_expired_at == old.not_valid_after_utc


def test_old_clients_and_new_servers_trust_each_other_until_the_old_authority_expires(
    pki: Pki,
) -> None:
    old_ca, old_admin = pki.read("ca"), pki.read("admin")
    made = pki.start(pki.made + 10 * DAY)
    assert made.ca_expired_at is None
    assert pki.read("ca") != old_ca
    last = old_ca.not_valid_after_utc - DAY
    assert is_trusted(old_ca, pki.read("apiserver"), last)
    assert is_trusted(pki.read("ca"), old_admin, last)
    assert not is_trusted(old_ca, pki.read("apiserver"), last + 2 * DAY)


def test_keys_and_tokens_stay(pki: Pki) -> None:
    """Service account tokens are signed with the API server's key."""
    keys, tokens = pki.files("*.key"), pki.files("tokens.csv")
    pki.start(pki.made + 2 * YEAR)
    assert keys.items() <= pki.files("*.key").items()
    assert pki.files("tokens.csv") == tokens


def test_the_kubeconfig_has_what_was_renewed(pki: Pki) -> None:
    made = pki.start(pki.made + 2 * YEAR)
    kubeconfig = yaml.safe_load(made.kubeconfig(ADMIN).read_text())
    ca = kubeconfig["clusters"][0]["cluster"]["certificate-authority-data"]
    client = kubeconfig["users"][0]["user"]["client-certificate-data"]
    assert base64.b64decode(ca) == made.ca.read_bytes()
    assert x509.load_pem_x509_certificate(base64.b64decode(client)) == pki.read("admin")


def test_the_next_start_changes_nothing(pki: Pki) -> None:
    pki.start(pki.made + 2 * YEAR)
    before = pki.files("*")
    pki.start(pki.made + 2 * YEAR + DAY)
    assert pki.files("*") == before


def test_components_started_one_by_one_trust_each_other(pki: Pki) -> None:
    """Each keeps the authority it read when it started, and the next one may renew it."""
    now = pki.made + 2 * YEAR
    trusted = []
    for name in ("kubelet-node-0", "controlplane", "kubelet-node-1"):
        if name == "controlplane":
            pki.start(now)
        else:
            Authority(pki.directory, now).issue(name, "system:node", names=[HOST])
        trusted.append(pki.read("ca"))
        (pki.directory / "ca.crt").write_bytes(b"")  # as if all had renewed it concurrently
    for ca in trusted:
        for name in ("kubelet-node-0", "apiserver", "kubelet-node-1"):
            assert is_trusted(ca, pki.read(name), now)
    assert len(set(trusted)) == 3


def _remove_authority(directory: Path) -> None:
    (directory / "ca.crt").unlink()
    (directory / "ca.key").unlink()


@pytest.mark.parametrize(
    "harm",
    [
        _remove_authority,
        lambda directory: (directory / "ca.crt").unlink(),
        lambda directory: (directory / "apiserver.crt").unlink(),
        lambda directory: (directory / "apiserver.crt").write_bytes(b"-----BEGIN"),
        lambda directory: (directory / "apiserver.key").unlink(),
        lambda directory: (directory / "apiserver.key").write_bytes(b""),
    ],
    ids=["no CA", "no CA cert", "no cert", "half a cert", "no key", "empty key"],
)
def test_lost_files_are_recreated(pki: Pki, harm: Callable[[Path], object]) -> None:
    """After an interrupted start or removed files, the credentials are still usable."""
    now = pki.made + 10 * DAY
    pki.start(now)
    harm(pki.directory)
    pki.start(now)
    for name in ("apiserver", "kubelet", "admin"):
        assert is_trusted(pki.read("ca"), pki.read(name), now)
    key = Authority(pki.directory, now).issue("apiserver", "kube-apiserver", names=[HOST]).key
    assert b"PRIVATE KEY" in key.read_bytes()


def test_a_clock_that_was_set_back_causes_new_certificates(pki: Pki) -> None:
    pki.start(pki.made + 20 * YEAR)
    pki.start(pki.made)
    assert is_trusted(pki.read("ca"), pki.read("apiserver"), pki.made)


def test_a_damaged_key_of_the_authority_is_not_replaced(pki: Pki) -> None:
    (pki.directory / "ca.key").write_text("nothing")
    with pytest.raises(
        UsageError, match=r"ca\.key: not an EC key; remove .*pki to generate new credentials"
    ):
        pki.start(pki.made)


def test_certificates_stay_valid_if_the_clock_is_set_back(tmp_path: Path) -> None:
    now = datetime.datetime.now(datetime.UTC)
    issued = Authority(tmp_path, now).issue("user", "user")
    assert x509.load_pem_x509_certificate(issued.cert.read_bytes()).not_valid_before_utc < now - DAY
