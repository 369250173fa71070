"""Peer UID checks for ports without authentication: the decisions, and real socket lookups."""

from __future__ import annotations

import asyncio
import os
import socket
import sys
from types import SimpleNamespace

import msgpack
import psutil
import pytest

from podwire.emulator.base.errors import UsageError, WireError
from podwire.emulator.host.sockets import peer_uid as shell
from podwire.emulator.host.sockets.core.peer_uid import (
    MAX_REPORTED,
    REMEMBER_S,
    REPORT_INTERVAL_S,
    ROOT,
    Reports,
    Sources,
    authorize_connection,
    authorize_remote,
    authorize_sender,
    parse_peers,
)
from podwire.emulator.host.sockets.core.rejection import MAX_REQUEST, Rejection
from podwire.emulator.host.sockets.listener import listen_tcp
from podwire.emulator.host.sockets.own_servers import OwnServers
from podwire.emulator.host.sockets.peer_uid import PeerUidCheck, endpoint
from podwire.emulator.net.wire.sock_diag import (
    ESTABLISHED,
    FIN_WAIT2,
    LISTEN,
    TCP,
    TIME_WAIT,
    SocketRecord,
)
from podwire.etcd.core.http2 import frames, hpack
from tests.support.waiting import until

ALICE, BOB = 1001, 1002
CLIENT, SERVER, NOBODY = endpoint(("127.0.0.1", 40001)), endpoint(("127.9.0.51", 2379)), (b"", 0)
HOST = "127.78.1.1"


def record(uid: int, inode: int = 7, state: int = ESTABLISHED) -> SocketRecord:
    return SocketRecord(state, CLIENT, SERVER, uid, inode)


@pytest.mark.parametrize(
    ("found", "reports_closed", "verdict"),
    [
        (record(ALICE), True, (True, ALICE)),
        (record(ROOT), True, (True, ROOT)),
        (record(BOB), True, (False, BOB)),
        (None, True, (False, None)),
        # Closed before the lookup: older kernels report root as the owner of any such socket.
        (record(ALICE, inode=0), True, (True, ALICE)),
        (record(BOB, inode=0), True, (False, BOB)),
        (record(ROOT, inode=0), True, (True, ROOT)),
        (record(ROOT, inode=0), False, (False, None)),
        # Once its FIN is acknowledged, every kernel reports root.
        (record(ROOT, inode=0, state=FIN_WAIT2), True, (False, None)),
        (record(ROOT, inode=0, state=TIME_WAIT), True, (False, None)),
        (record(ROOT, state=FIN_WAIT2), True, (True, ROOT)),
        # Not the client's socket, but what listens where it was.
        (record(ROOT, state=LISTEN), True, (False, None)),
        (record(ROOT)._replace(remote=NOBODY), True, (False, None)),
        (record(ROOT)._replace(local=SERVER), True, (False, None)),
    ],
)
def test_connections_of_the_owner_and_root_are_let_in(found, reports_closed, verdict) -> None:
    assert authorize_connection(found, CLIENT, SERVER, ALICE, reports_closed)[:2] == verdict


@pytest.mark.parametrize(
    ("uid", "port", "is_node", "admitted"),
    [
        (ALICE, 40000, True, True),
        (ROOT, 40000, True, True),
        (BOB, 40000, True, False),
        (None, 40000, True, False),
        # A kernel's vxlan device has no socket there; only root can have made it.
        (None, 700, True, True),
        # A socket with the same port at another address can impersonate this one.
        (ALICE, 8472, True, False),
        (ALICE, 7946, False, True),
        (BOB, 7946, False, False),
    ],
)
def test_datagrams_are_taken_by_their_sockets_user(uid, port, is_node, admitted) -> None:
    found = None if uid is None else record(uid)
    verdict = authorize_sender(found, port, ALICE, is_node=is_node, reports_closed=True)
    assert verdict.admitted is admitted


def test_sources_are_remembered_for_some_seconds_up_to_a_limit() -> None:
    sources = Sources(limit=3)
    assert sources.find(("a", 1), now=0) is None
    sources.remember(("a", 1), True, now=0)
    sources.remember(("b", 1), False, now=0)
    assert sources.find(("a", 1), now=REMEMBER_S / 2) is True
    assert sources.find(("b", 1), now=REMEMBER_S / 2) is False
    assert sources.find(("a", 1), now=REMEMBER_S) is None
    sources.remember(("a", 1), True, now=REMEMBER_S)
    for port in range(2, 4):
        sources.remember(("a", port), True, now=REMEMBER_S)
    assert len(sources) == 3
    assert sources.find(("b", 1), now=REMEMBER_S / 2) is None
    assert sources.find(("a", 1), now=REMEMBER_S) is True


def test_a_user_who_tries_again_and_again_is_logged_once_a_minute() -> None:
    reports = Reports()
    assert [reports.count("etcd", BOB, now=now) for now in (0, 1, 2)] == [1, 0, 0]
    assert reports.count("etcd", ALICE, now=2) == 1
    assert reports.count("etcd", BOB, now=REPORT_INTERVAL_S) == 3
    for uid in range(2 * MAX_REPORTED):
        assert reports.count("kubelet", uid, now=0) == 1
    assert reports.count("etcd", BOB, now=REPORT_INTERVAL_S) == 1


# -- rejection messages ---------------------------------------------------------------------------


def test_http_gets_a_403_with_the_reason() -> None:
    refusal = Rejection("closed to bob")
    assert refusal.receive(b"GET /health HT") == b""
    answer = refusal.receive(b"TP/1.1\r\nHost: x\r\n\r\n")
    assert answer.startswith(b"HTTP/1.1 403 Forbidden\r\n")
    assert answer.endswith(b"\r\nContent-Length: 14\r\nConnection: close\r\n\r\nclosed to bob\n")
    assert refusal.is_done


def test_each_call_of_grpc_gets_the_reason_however_its_bytes_arrive() -> None:
    request = (
        frames.PREFACE
        + frames.frame(frames.SETTINGS, 0, 0)
        + frames.frame(frames.HEADERS, frames.END_HEADERS, 1, b"anything")
        + frames.frame(frames.DATA, 0, 1, b"anything")
        + frames.frame(frames.HEADERS, frames.END_HEADERS, 3, b"anything")
    )
    for size in (1, 10, len(request)):
        refusal = Rejection("closed to bob: 100%")
        pieces = [request[at : at + size] for at in range(0, len(request), size)]
        answer = b"".join(map(refusal.receive, pieces))
        found = []
        while answer:
            high, low, kind, flags, stream = frames.HEAD.unpack_from(answer)
            end = frames.FRAME_HEADER_BYTES + (high << 8 | low)
            found.append((kind, flags, stream, answer[frames.FRAME_HEADER_BYTES : end]))
            answer = answer[end:]
        assert found[:2] == [(frames.SETTINGS, 0, 0, b""), (frames.SETTINGS, frames.ACK, 0, b"")]
        assert [stream for _, _, stream, _ in found[2:]] == [1, 3]
        headers = dict(hpack.Decoder().decode(found[2][3]))
        assert headers[b"grpc-status"] == b"7"
        assert headers[b"grpc-message"] == b"closed to bob: 100%25"
        assert not refusal.is_done


def test_bgp_and_serf_get_the_errors_of_their_protocols() -> None:
    cease = Rejection("closed").receive(b"\xff" * 16 + b"\x00\x1d\x01")
    assert cease == b"\xff" * 16 + b"\x00\x15\x03\x06\x05"
    handshake = msgpack.packb({"Command": "handshake", "Seq": 5}) + msgpack.packb({"Version": 1})
    refusal = Rejection("closed")
    answers = [refusal.receive(handshake[at : at + 1]) for at in range(len(handshake))]
    assert msgpack.unpackb(b"".join(answers)) == {"Seq": 5, "Error": "closed"}


@pytest.mark.parametrize(
    "data", [b"\x00", b"\x82\xa1x\x01\xa1y\x02", b"GET " + b"x" * MAX_REQUEST, b"\x82\xc1"]
)
def test_unknown_protocols_get_no_rejection_message(data: bytes) -> None:
    refusal = Rejection("closed")
    assert refusal.receive(data) == b""
    assert refusal.is_done
    assert refusal.receive(b"GET / HTTP/1.1\r\n\r\n") == b""


# -- with real sockets -----------------------------------------------------------------------------


class Other:
    """A fake of Linux's lookup: all sockets belong to another user."""

    reports_closed = True

    def check(self) -> None: ...

    def find(self, protocol: int, first, second) -> SocketRecord:
        return SocketRecord(ESTABLISHED, first, second, BOB, 1)


@pytest.fixture
def guard() -> PeerUidCheck:
    if sys.platform != "linux":
        pytest.skip("only Linux tells whose a socket is")
    return PeerUidCheck()


async def ask(address: tuple[str, int]) -> bytes:
    reader, writer = await asyncio.open_connection(*address)
    writer.write(b"GET / HTTP/1.1\r\n\r\n")
    answer = await reader.read()
    writer.close()
    return answer


async def test_a_server_accepts_its_owner_and_rejects_other_users(
    guard: PeerUidCheck, monkeypatch, caplog
) -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"welcome")
        writer.close()

    listener = guard.listen(HOST, 0, "etcd")
    address = listener.getsockname()
    async with await asyncio.start_server(serve, sock=listener):
        assert await ask(address) == b"welcome"
        monkeypatch.setattr(guard, "_owners", Other())
        answer = (await ask(address)).decode()
        assert answer.startswith("HTTP/1.1 403 Forbidden")
        text = f"etcd at {HOST}:{address[1]} rejected user {BOB}: only "
        assert text in answer
        assert "'podwire up --open' opens it to all users" in answer
        await ask(address)
    assert caplog.text.count(text) == 1


@pytest.mark.parametrize("data", [b"", b"POST /v3/kv/put HTTP/1.1\r\n\r\n"])
async def test_a_client_that_has_closed_does_not_pass_for_root(
    guard: PeerUidCheck, data: bytes, caplog
) -> None:
    with listen_tcp(HOST, 0, guard=guard) as listener:
        with socket.create_connection(listener.getsockname()) as client:
            client.sendall(data)
            ends = endpoint(client.getsockname()), endpoint(listener.getsockname())
        await until(lambda: guard._owners.find(TCP, *ends).state == FIN_WAIT2)
        with pytest.raises(ConnectionAbortedError):
            listener.accept()
    await until(lambda: not guard._rejected)
    # A mere probe of the port is not worth a warning.
    assert ("rejected an unidentified process" in caplog.text) == bool(data)


async def test_datagrams_from_other_users_are_rejected(guard: PeerUidCheck, monkeypatch) -> None:
    senders = guard.senders(HOST, 4789, "VXLAN")
    assert senders is not None
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as ours:
        ours.bind((HOST, 0))
        assert senders.admits(ours.getsockname())
        monkeypatch.setattr(guard, "_owners", Other())
        assert senders.admits(ours.getsockname())  # it is remembered
        assert not senders.admits((HOST, 40000))
    assert senders.refused == 1


async def test_a_system_that_cannot_identify_peers_is_reported_once(
    guard: PeerUidCheck, monkeypatch, caplog
) -> None:
    def fail(*args: object) -> None:
        raise WireError("sock_diag returned error 93")

    monkeypatch.setattr(guard._owners, "find", fail)
    for _ in range(2):
        guard.listen(HOST, 0, "etcd").close()
        assert guard.senders(HOST, 1, "VXLAN") is None
    assert caplog.text.count("cannot identify the owner of a connection") == 1


@pytest.mark.parametrize("platform", ["linux", "darwin"])
def test_owners_are_found_without_netlink(platform: str, monkeypatch) -> None:
    monkeypatch.setattr(shell, "_find_with_netlink", lambda *_: None)
    monkeypatch.setattr(shell, "sys", SimpleNamespace(platform=platform))
    monkeypatch.setattr(psutil, "pids", lambda: [os.getpid()])
    guard = PeerUidCheck()
    with listen_tcp(HOST, 0, guard=guard) as listener, guard.udp_socket() as sender:
        server = listener.getsockname()
        assert guard.authorize_server(*server) == (True, os.geteuid(), "")
        with socket.create_connection(server) as client:
            assert guard.authorize(client.getsockname(), endpoint(server)).admitted
            assert not guard.authorize(client.getsockname(), SERVER).admitted
        sender.bind((HOST, 0))
        senders = guard.senders(HOST, 4789, "VXLAN")
        assert senders.admits(sender.getsockname())
        assert not senders.admits(("127.78.1.2", sender.getsockname()[1]))


def test_macos_rejects_the_sockets_of_processes_that_it_hides(monkeypatch) -> None:
    def deny(*_: object) -> None:
        raise psutil.AccessDenied

    monkeypatch.setattr(shell, "sys", SimpleNamespace(platform="darwin"))
    with listen_tcp(HOST, 0, guard=(guard := PeerUidCheck())) as listener:
        monkeypatch.setattr(psutil.Process, "net_connections", deny)
        with socket.create_connection(server := listener.getsockname()) as client:
            assert not guard.authorize(client.getsockname(), endpoint(server)).admitted
    with pytest.raises(UsageError, match="'podwire up --open' lets every user"):
        PeerUidCheck().listen(HOST, 0, "etcd")


async def test_a_transient_lookup_failure_denies_access(guard: PeerUidCheck, monkeypatch) -> None:
    senders = guard.senders(HOST, 1, "VXLAN")
    assert senders is not None

    def fail(*args: object) -> None:
        raise OSError("too many open files")

    monkeypatch.setattr(guard._owners, "find", fail)
    assert not senders.admits((HOST, 40000))


async def test_a_client_leaves_a_server_that_is_not_ours(guard: PeerUidCheck, monkeypatch) -> None:
    class Taken(Other):
        def find(self, protocol: int, first, second) -> SocketRecord:
            return super().find(protocol, first, second)._replace(state=LISTEN)

    servers = OwnServers(guard)
    lost: list[object] = []

    class Client(asyncio.Protocol):
        def connection_lost(self, exc: Exception | None) -> None:
            lost.append(exc)

    with listen_tcp(HOST, 0) as listener:
        address = listener.getsockname()
        transport, _ = await servers.create_connection(Client, *address)
        monkeypatch.setattr(guard, "_owners", Taken())
        with pytest.raises(OSError, match=f"the address is now in use by user {BOB}"):
            await servers.create_connection(Client, *address)
        await until(lambda: len(lost) == 1)
        transport.abort()
        await until(lambda: len(lost) == 2)


@pytest.mark.parametrize(
    ("peers", "address", "admitted"),
    [
        ("", "192.0.2.1", True),
        ("192.0.2.5, 192.0.2.128/25", "192.0.2.1", False),
        ("192.0.2.5, 192.0.2.128/25", "192.0.2.5", True),
        ("192.0.2.5, 192.0.2.128/25", "192.0.2.200", True),
        ("0.0.0.0/0", "2001:db8::1", False),
        ("fe80::/64", "fe80::1%eth0", True),
    ],
)
def test_other_hosts_are_admitted_by_their_address(peers, address, admitted) -> None:
    assert authorize_remote(address, parse_peers(peers)).admitted is admitted


def test_invalid_peers_are_reported_before_a_port_opens(guard: PeerUidCheck, monkeypatch) -> None:
    monkeypatch.setenv("PODWIRE_PEERS", "10.0.0.1,kube-0")
    for _ in range(2):
        with pytest.raises(UsageError, match=r"PODWIRE_PEERS: .*kube-0"):
            guard.listen(HOST, 0, "etcd")


@pytest.mark.parametrize(
    ("peers", "port", "is_open"),
    [
        ("", ("tcp", "192.0.2.9", 30090), True),
        ("192.0.2.5", ("tcp", "192.0.2.9", 30090), False),
        ("192.0.2.5", ("tcp", "192.0.2.9", 30080), True),
        ("192.0.2.5", ("udp", "192.0.2.9", 30080), False),
        ("192.0.2.5", ("udp", "192.0.2.9", 30053), True),
        ("192.0.2.5", ("tcp", HOST, 30080), False),
    ],
)
def test_only_published_ports_are_exempt_from_the_peers(peers, port, is_open, monkeypatch) -> None:
    monkeypatch.setenv("PODWIRE_PEERS", peers)
    monkeypatch.setenv("PODWIRE_PUBLISHED", "30080, 30053/udp")
    assert PeerUidCheck().for_applications(*port).is_open is is_open


@pytest.mark.parametrize("text", ["0", "65536", "80/sctp", "8080:80"])
def test_invalid_published_ports_are_reported_before_a_port_opens(text, monkeypatch) -> None:
    monkeypatch.setenv("PODWIRE_PUBLISHED", text)
    with pytest.raises(UsageError, match=f"PODWIRE_PUBLISHED: invalid port '{text}'"):
        PeerUidCheck().listen(HOST, 0, "etcd")


def test_a_local_sender_is_checked_by_its_owner_at_any_address(
    guard: PeerUidCheck, monkeypatch
) -> None:
    monkeypatch.setenv("PODWIRE_PEERS", "127.0.0.0/8")
    senders = guard.senders("192.0.2.9", 4789, "VXLAN")
    assert senders is not None
    monkeypatch.setattr(guard, "_owners", Other())
    assert not senders.admits((HOST, 40000))


def test_loopback_has_addresses_of_both_families() -> None:
    assert shell.is_loopback("::1")
    assert not shell.is_loopback("::")
