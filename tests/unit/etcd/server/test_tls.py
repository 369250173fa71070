"""etcd over TLS, with and without client certificates."""

from __future__ import annotations

import datetime
import ipaddress
import ssl
from typing import TYPE_CHECKING

import aiohttp
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from podwire.emulator.base.errors import UsageError
from podwire.etcd.client import EtcdAccess, EtcdClient, EtcdError
from podwire.etcd.server.crypto.selfcert import RENEW_BEFORE, self_signed
from tests.support.etcd.etcd_hub import etcd_hub
from tests.support.etcd.etcd_servers import memory_etcd

if TYPE_CHECKING:
    from pathlib import Path


def _make_pair(directory: Path) -> tuple[str, str]:
    """Write a self-signed certificate for 127.0.0.1 and its key; return their paths."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "etcd")])
    start = datetime.datetime(2025, 1, 1, tzinfo=datetime.UTC)
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(1)
        .not_valid_before(start)
        .not_valid_after(start + datetime.timedelta(days=36500))
        .add_extension(
            x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address("127.0.0.1"))]),
            critical=False,
        )
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .sign(key, hashes.SHA256())
    )
    cert_file, key_file = directory / "cert.pem", directory / "key.pem"
    cert_file.write_bytes(certificate.public_bytes(serialization.Encoding.PEM))
    key_file.write_bytes(
        key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        )
    )
    return str(cert_file), str(key_file)


async def test_calls_and_watches_over_tls(tmp_path: Path) -> None:
    cert, key = _make_pair(tmp_path)
    context = ssl.create_default_context(cafile=cert)
    async with (
        memory_etcd(cert_file=cert, key_file=key) as server,
        EtcdClient([f"https://{server.endpoint}"], ssl=context) as client,
    ):
        await client.put(b"a", bytes(1_000_000))
        async with client.watch(b"a", start_revision=2) as batches:
            assert len((await anext(batches)).events[0].kv.value) == 1_000_000


async def test_a_client_without_a_required_certificate_is_rejected(
    tmp_path: Path,
) -> None:
    cert, key = _make_pair(tmp_path)
    async with memory_etcd(cert_file=cert, key_file=key, client_ca_file=cert) as server:
        url = f"https://{server.endpoint}"
        bare = ssl.create_default_context(cafile=cert)
        async with EtcdClient([url], ssl=bare, timeout_s=0.3) as client:
            with pytest.raises(EtcdError):
                await client.get(b"a")
        known = ssl.create_default_context(cafile=cert)
        known.load_cert_chain(cert, key)
        async with EtcdClient([url], ssl=known) as client:
            assert (await client.get(b"a")).count == 0


async def test_a_missing_certificate_file_is_one_clear_line(tmp_path: Path) -> None:
    missing = str(tmp_path / "none.pem")
    with pytest.raises(UsageError, match="TLS files of etcd: "):
        await memory_etcd(cert_file=missing, key_file=missing).start()


def test_the_self_signed_certificate_is_renewed_before_it_expires(tmp_path: Path) -> None:
    now = datetime.datetime(2025, 1, 1, tzinfo=datetime.UTC)

    def start(at: datetime.datetime, *hosts: str) -> tuple[x509.Certificate, bytes]:
        cert, key = self_signed(tmp_path / "client", hosts, at.timestamp())
        return x509.load_pem_x509_certificate(cert.read_bytes()), key.read_bytes()

    first, key = start(now, "127.0.0.1")
    assert first.not_valid_after_utc - now > datetime.timedelta(days=3649)
    last_day = first.not_valid_after_utc - RENEW_BEFORE
    assert start(last_day, "127.0.0.1") == (first, key)
    later = last_day + datetime.timedelta(days=1)
    second, kept = start(later, "127.0.0.1")
    assert second.not_valid_before_utc <= later < second.not_valid_after_utc - RENEW_BEFORE
    assert kept == key
    # An address that the server did not have before.
    third, _ = start(later, "127.0.0.1", "127.0.0.2")
    names = third.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert [str(ip) for ip in names.get_values_for_type(x509.IPAddress)] == [
        "127.0.0.1",
        "127.0.0.2",
    ]


async def test_the_hub_adds_the_client_certificate(tmp_path: Path) -> None:
    cert, key = _make_pair(tmp_path)
    access = EtcdAccess(cacert=cert, cert=cert, key=key)
    async with (
        memory_etcd(cert_file=cert, key_file=key, client_ca_file=cert) as server,
        etcd_hub(f"https://{server.endpoint}", access=access) as hub,
        EtcdClient([hub]) as client,
        aiohttp.ClientSession() as http,
    ):
        await client.put(b"a", b"1")
        assert (await client.get(b"a", prefix=True)).count == 1
        async with http.get(f"http://{hub}/version") as response:
            assert "etcdserver" in await response.text()
