"""Joining with the token, linking with a certificate, and what is rejected."""

import asyncio
import contextlib
import dataclasses
import datetime
import ssl

import pytest
from cryptography import x509
from cryptography.exceptions import InvalidSignature

from podwire.cluster.multihost.link import dialer, enrollment, listener
from podwire.cluster.multihost.link.dialer import Rejected, dial, enroll, parse_address
from podwire.cluster.multihost.link.frames import HEADER, Kind
from podwire.cluster.multihost.link.identity import ensure_token, new_context, new_token
from podwire.cluster.multihost.link.streams import splice
from podwire.cluster.state.authority import Authority
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.tls.certificates import has_names
from podwire.emulator.base.version import VERSION
from tests.support.cluster.links import FirstMachine, first_machine
from tests.support.waiting import until


@pytest.fixture
async def first(tmp_path):
    async with first_machine(tmp_path) as machine:
        yield machine


def anonymous():
    context = new_context(ssl.PROTOCOL_TLS_CLIENT)
    context.verify_mode = ssl.CERT_NONE
    return context


async def test_a_member_gets_certificates_and_no_key(first, tmp_path):
    near, far = await first.dial(await first.join())
    assert (near.peer, far.peer, far.peer_host) == ("a", "b", "127.0.0.1")
    assert {each.name for each in (tmp_path / "b").glob("*.key")} == {"machine.key", "kubelet.key"}
    ca, kubelet, machine = (
        x509.load_pem_x509_certificate((tmp_path / "b" / f"{name}.crt").read_bytes())
        for name in ("ca", "kubelet", "machine")
    )
    kubelet.verify_directly_issued_by(ca)
    assert has_names(kubelet, ["127.9.1.5"])
    with pytest.raises((ValueError, InvalidSignature)):
        machine.verify_directly_issued_by(ca)


@pytest.mark.parametrize(
    ("change", "line"),
    [
        ({"token": "x" * 32}, "wrong token"),
        (
            {"version": "9.0", "port": "a field of that version"},
            "machine b runs Podwire 9.0, but machine a runs",
        ),
        ({"request": b"nonsense"}, "invalid certificate signing request"),
        ({"port": "80"}, "'port' of a message is missing or invalid"),
        ({"nodes": -1}, "out of range"),
        ({"machine": ""}, "invalid machine name"),
    ],
)
async def test_a_bad_application_is_rejected_on_both_sides(first, caplog, change, line):
    with pytest.raises(Rejected, match=line):
        await enroll(first.address, change.get("token", first.token), first.application() | change)
    assert [line in each for each in caplog.messages] == [True]
    assert not first.known


async def test_a_temporary_error_is_not_a_rejection(first):
    first.error = ConnectionRefusedError("not ready")
    with pytest.raises(OSError, match="not ready"):
        await first.join()


async def test_a_new_token_invalidates_the_old_one_but_not_the_certificates(first):
    identity = await first.join()
    new_token(first.pki)
    with pytest.raises(Rejected, match="wrong token"):
        await first.join("c")
    await first.dial(identity)


async def test_a_proof_is_useless_to_a_server_in_the_middle(first, tmp_path):
    async def relay(*pair):
        await splice(pair, await asyncio.open_connection(*first.address, ssl=anonymous()))

    other = FirstMachine(tmp_path / "other").identity
    async with await asyncio.start_server(relay, "127.0.0.1", 0, ssl=other.server) as server:
        with pytest.raises(Rejected, match="wrong token"):
            await enroll(server.sockets[0].getsockname(), first.token, first.application())


@pytest.mark.parametrize(
    ("version", "greeting"),
    [
        ("0.2.0", {"release": "0.2.0"}),
        ("0.7.0", {"protocol": 1, "version": "0.7.0", "release": "0.2.0"}),
        ("9.0", {"protocol": "9.0", "version": "9.0", "release": "9.0"}),
    ],
)
async def test_a_machine_of_another_version_cannot_link(first, monkeypatch, version, greeting):
    identity = await first.join()
    monkeypatch.setattr(dialer, "greeting", lambda: greeting)
    with pytest.raises(Rejected, match=f"b runs Podwire {version}, but machine a runs {VERSION};"):
        await first.dial(identity)
    assert not first.accepted


async def test_a_removed_machine_cannot_link(first, caplog):
    identity = await first.join()
    first.known.clear()
    with pytest.raises(Rejected, match=r"machine b is not valid: the machine was removed"):
        await first.dial(identity)
    assert len(caplog.messages) == 1
    assert not first.accepted


async def test_a_dialer_rejects_an_unexpected_server(first, tmp_path):
    with pytest.raises(Rejected, match="does not expect this certificate"):
        await dial(first.address, await first.join(), lambda *_: False, first.dialed.append)
    with pytest.raises(Rejected, match="not a machine of this cluster"):
        await first.dial(FirstMachine(tmp_path / "other").identity)
    assert not first.accepted


async def test_a_kubernetes_user_is_no_machine(first, caplog):
    user = Authority(first.pki, datetime.datetime.now(datetime.UTC)).issue("admin", "b")
    context = anonymous()
    context.load_cert_chain(user.cert, user.key)
    with pytest.raises((OSError, Rejected)):
        await first.dial(dataclasses.replace(first.identity, client=context))
    await until(lambda: "CERTIFICATE_VERIFY_FAILED" in caplog.text)


async def test_an_oversized_frame_is_rejected_by_its_header(first, caplog):
    reader, writer = await asyncio.open_connection(*first.address, ssl=anonymous())
    writer.write(HEADER.pack(Kind.NONCE, 0, 1 << 20))
    assert b"the limit is 16384" in await reader.read()
    writer.close()
    assert len(caplog.messages) == 1


async def test_idle_connections_are_limited_in_number_and_time(first, monkeypatch, caplog):
    async def wait_closed(reader, writer):
        with contextlib.closing(writer), contextlib.suppress(ConnectionError):
            await reader.read()

    monkeypatch.setattr(listener, "MAX_UNAUTHENTICATED", 2)
    idle = [await asyncio.open_connection(*first.address) for _ in range(3)]
    await wait_closed(*idle[0])
    await first.join()
    await wait_closed(*idle[1])
    idle[2][1].close()
    monkeypatch.setattr(listener, "HANDSHAKE_S", 0.01)
    await wait_closed(*await asyncio.open_connection(*first.address))
    await until(lambda: "timed out" in caplog.text)


def test_a_weak_token_replaces_nothing(tmp_path):
    token = ensure_token(tmp_path)
    with pytest.raises(UsageError, match="22 to 256 letters and digits"):
        ensure_token(tmp_path, "secret")
    assert ensure_token(tmp_path) == token


def test_addresses():
    assert parse_address("lab.example") == ("lab.example", 6444)
    assert parse_address("[::1]:7") == ("::1", 7)
    for text in ("", "a:", "a:70000", "a..b", "https://a", "a b"):
        with pytest.raises(UsageError, match="expected HOST or HOST:PORT"):
            parse_address(text)


def shift_clock(monkeypatch, days):
    now = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=days)
    monkeypatch.setattr(enrollment, "_now", lambda: now)


async def test_a_member_whose_clock_is_behind_accepts_new_certificates(
    first, monkeypatch, tmp_path
):
    shift_clock(monkeypatch, 1)
    await first.dial(await first.join())
    ca, kubelet = (
        x509.load_pem_x509_certificate((tmp_path / "b" / f"{name}.crt").read_bytes())
        for name in ("ca", "kubelet")
    )
    assert kubelet.not_valid_before_utc == ca.not_valid_before_utc


async def test_a_link_that_fails_for_the_time_names_the_clocks(tmp_path, monkeypatch):
    shift_clock(monkeypatch, 31)
    async with first_machine(tmp_path) as first:
        with pytest.raises(Rejected, match=r"not yet valid.*; check both hosts' clocks"):
            await first.dial(await first.join())
