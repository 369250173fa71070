"""Which native calls and socket options of served code are rejected."""

from __future__ import annotations

import socket
import struct
import types
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from podwire.emulator.base.cpython.native_calls import Call
from podwire.emulator.base.errors import UsageError
from podwire.testing.serving import child_environment
from podwire.testing.serving.network import native_code, options, processes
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


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"args": "git"}, ["git"]),
        ({"args": [Path("/usr/bin/git"), b"log"]}, ["/usr/bin/git", "log"]),
        ({"args": ["git", "log"], "executable": "kubectl"}, ["kubectl", "log"]),
        ({"args": "git log", "shell": True}, ["/bin/sh", "-c", "git log"]),
        ({"args": "git log", "shell": True, "executable": "bash"}, ["bash", "-c", "git log"]),
    ],
)
def test_a_command_begins_with_the_program_that_is_executed(
    options: dict[str, Any], expected: list[str]
) -> None:
    assert processes.command_of(options) == expected


def test_a_program_is_allowed_by_its_name_or_its_path() -> None:
    allowed = processes.program_names(["git", Path("/opt/tool")])
    programs = ["git", "/usr/bin/git", "/opt/tool", "tool", "/tmp/tool", "git-lfs", "git/sh"]
    assert [each for each in programs if processes.is_allowed(each, allowed)] == programs[:3]


@pytest.mark.parametrize("value", ["git", True, None, [""], [3], [["git", "log"]]])
def test_allow_programs_must_be_a_list_of_names(value: object) -> None:
    with pytest.raises(UsageError, match=r"allow_programs must be a list .* such as \['git'\]"):
        processes.program_names(value)


def test_no_variable_of_an_allowed_program_leads_to_a_cluster() -> None:
    given = {
        "HOME": "/home/me",
        "KUBECONFIG": "/other",
        "KUBERNETES_MASTER": "https://production.invalid",
        "KUBERNETES_SERVICE_HOST": "10.0.0.1",
        "KUBE_CONFIG_PATHS": "/a:/home/me/.kube/config",
        "LANG": "C",
    }
    assert child_environment.without_clusters(given, "/empty", ["/home/me/.kube/config"]) == {
        "HOME": "/empty",
        "KUBECONFIG": "/empty/.kube/config",
        "KUBERNETES_MASTER": child_environment.NO_ADDRESS,
        "LANG": "C",
    }


def test_a_background_call_of_a_pod_keeps_failing(monkeypatch: pytest.MonkeyPatch) -> None:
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


def test_only_an_option_that_could_change_a_result_is_unsupported() -> None:
    assert options.is_unsupported(socket.SOL_SOCKET, socket.SO_RCVLOWAT, 10)
    assert options.is_unsupported(socket.IPPROTO_IP, socket.IP_TTL, struct.pack("i", 1))
    assert not options.is_unsupported(socket.SOL_SOCKET, socket.SO_OOBINLINE, bytes(4))
    assert not options.is_unsupported(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    assert not options.is_unsupported(socket.IPPROTO_IP, socket.IP_TOS, 16)
    assert not options.is_unsupported(*options.RCVBUF, 4096)
    assert not options.is_unsupported(*options.RCVBUF, 4096, socket.SOCK_DGRAM)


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
