"""Which native calls and socket options of served code are reported."""

from __future__ import annotations

import socket
import struct
import types
from typing import Any
from unittest.mock import Mock

import pytest

from podwire.emulator.base.cpython.native_calls import Call
from podwire.emulator.base.errors import UsageError
from podwire.testing.serving.network import entrances, native_code, options
from podwire.testing.serving.network.native_code import describe_escape
from podwire.testing.serving.network.pod import source_address


@pytest.mark.parametrize(
    ("function", "host", "port", "expected"),
    [
        ("connect", "127.0.0.1", 80, "connect to 127.0.0.1:80"),
        ("connect", "::1", 0, "connect to [::1]:0"),
        ("bind", "0.0.0.0", 80, "bind 0.0.0.0:80"),
        ("listen", "127.0.0.1", 4000, "listen on 127.0.0.1:4000"),
        ("sendmsg", "10.0.0.1", 53, "send to 10.0.0.1:53"),
        ("getaddrinfo", "db", None, "look up 'db'"),
    ],
)
def test_an_escape_names_the_library_and_the_address(
    function: str, host: str, port: int | None, expected: str
) -> None:
    found = describe_escape(Call("/lib/libx.so", function, host, port))
    assert found == f"native code (libx.so) to {expected} on the host's network"


@pytest.mark.parametrize(
    "call",
    [
        Call("libx.so", "socketpair"),
        Call("libx.so", "connect"),  # a Unix socket
        Call("libx.so", "bind", "::1", 0),
        Call("libx.so", "getaddrinfo", "localhost"),
        Call("libx.so", "getaddrinfo", "10.0.0.1"),
    ],
)
def test_a_call_that_sends_nothing_is_harmless(call: Call) -> None:
    assert describe_escape(call) is None


def test_an_address_from_the_cluster_stays_reachable(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(entrances, "ENTRANCES", [entrances.api_entrance("127.0.0.1", 6443)])
    assert describe_escape(Call("libx.so", "connect", "127.0.0.1", 6443)) is None
    assert describe_escape(Call("libx.so", "connect", "127.0.0.1", 6444)) is not None


@pytest.mark.parametrize(("value", "expected"), [("", True), ("1", True), ("0", False)])
def test_the_variable_turns_the_check_off(
    monkeypatch: pytest.MonkeyPatch, value: str, expected: bool
) -> None:
    monkeypatch.setenv("PODWIRE_NATIVE_CHECK", value)
    assert native_code.is_enabled() is expected


@pytest.mark.parametrize("value", ["off", "false", "2", " 0"])
def test_an_unknown_value_of_the_variable_is_rejected(
    monkeypatch: pytest.MonkeyPatch, value: str
) -> None:
    monkeypatch.setenv("PODWIRE_NATIVE_CHECK", value)
    with (
        pytest.raises(UsageError, match=f"PODWIRE_NATIVE_CHECK must be .*, got '{value}'"),
        native_code.checking_native_code(),
    ):
        pass


def test_a_background_call_of_a_pod_keeps_failing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PODWIRE_NATIVE_CHECK", "1")
    users: dict[str, object] = {}
    report, interceptor = Mock(), Mock()
    replaced = {"_USERS": users, "_ATTEMPTS": {}, "_report": report, "_INTERCEPTOR": interceptor}
    for name, value in replaced.items():
        monkeypatch.setattr(native_code, name, value)
    monkeypatch.setattr(native_code, "MAX_ATTEMPTS", 3)

    def allows(thread: int, port: int) -> bool:
        call = Call("libx.so", "connect", "127.0.0.1", port, is_background=True)
        return native_code._allows_in_background(call, thread)

    assert allows(1, 81)
    interceptor.keep.assert_not_called()
    users["libx.so"] = "a pod"
    assert [allows(1, 80), allows(1, 80), allows(1, 81)] == [False, False, False]
    assert report.call_count == 2
    interceptor.keep.assert_called_with("libx.so")
    users.clear()
    assert [allows(1, 81), allows(2, 80)] == [True, True]
    assert all(allows(1, port) for port in range(90, 99))
    assert not allows(1, 80)


def test_only_an_option_that_could_change_a_result_counts_as_ignored() -> None:
    assert options.is_ignored(socket.SOL_SOCKET, socket.SO_RCVLOWAT, 10)
    assert options.is_ignored(socket.IPPROTO_IP, socket.IP_TTL, struct.pack("i", 1))
    assert not options.is_ignored(socket.SOL_SOCKET, socket.SO_OOBINLINE, bytes(4))
    assert not options.is_ignored(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    assert options.is_ignored(socket.IPPROTO_IP, socket.IP_TOS, 16)
    assert not options.is_ignored(*options.RCVBUF, 4096)
    assert options.is_ignored(*options.RCVBUF, 4096, socket.SOCK_DGRAM)


def test_an_option_is_named_within_its_level() -> None:
    assert options.option_name(socket.IPPROTO_TCP, socket.TCP_MAXSEG) == "TCP_MAXSEG"
    assert options.option_name(socket.SOL_SOCKET, 9999) == f"9999 of level {socket.SOL_SOCKET}"


@pytest.mark.parametrize("value", [0, 1, struct.pack("i", 1)])
@pytest.mark.parametrize("size", [(), (1,), (4,)])
def test_a_stored_option_reads_back_as_on_a_real_socket(value: Any, size: tuple[int, ...]) -> None:
    with socket.socket() as sock:
        sock.setsockopt(socket.IPPROTO_IP, socket.IP_RECVTOS, value)
        expected = sock.getsockopt(socket.IPPROTO_IP, socket.IP_RECVTOS, *size)
    assert options.in_format(options.normalized(value), *size) == expected


def test_structures_and_negative_values_read_back_as_they_were_set() -> None:
    linger = struct.pack("ii", 1, 5)
    assert options.in_format(options.normalized(linger), 16) == linger
    assert options.in_format(linger) == 1
    assert options.in_format(-1, 4) == struct.pack("i", -1)
    assert options.normalized(struct.pack("i", -1)) == -1
    assert options.normalized(None) == 0


def test_a_kernel_timeout_of_zero_means_no_limit() -> None:
    with socket.socket() as sock:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("ll", 2, 500_000))
        assert options.kernel_timeout_s(sock, socket.SO_RCVTIMEO) == 2.5
        assert options.kernel_timeout_s(sock, socket.SO_SNDTIMEO) is None


def test_the_source_address_has_the_family_and_scope_of_the_destination() -> None:
    both: Any = types.SimpleNamespace(addresses=("fd00::5", "10.2.0.5"))
    assert source_address(both, "192.0.2.1") == "10.2.0.5"
    assert source_address(both, "2001:db8::1") == "fd00::5"
    assert source_address(both, "::ffff:192.0.2.1") == "::ffff:10.2.0.5"
    assert source_address(both, "127.0.0.9") == source_address(both, "0.0.0.0") == "127.0.0.1"
    assert source_address(both, "::1") == "::1"
    only_ipv4: Any = types.SimpleNamespace(addresses=("10.2.0.5",))
    with pytest.raises(OSError, match="unreachable"):
        source_address(only_ipv4, "2001:db8::1")
