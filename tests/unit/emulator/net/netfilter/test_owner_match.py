"""The match ``owner``, as sidecar proxies use it."""

from __future__ import annotations

import pytest

from podwire.emulator.base.owner import Owner
from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.stack.sock.tcp import Endpoint
from tests.support.net.joined_kernels import Segment

SIDECAR = """*nat
-A OUTPUT -p tcp -m owner --uid-owner 1337 -j RETURN
-A OUTPUT -p tcp -j REDIRECT --to-ports 15001
COMMIT
*filter
-A OUTPUT -m owner ! --gid-owner 0-9 -j DROP
COMMIT
"""


@pytest.mark.parametrize(
    ("uid", "gid", "reached"), [(1337, 0, ["server"]), (5, 5, ["proxy"]), (5, 10, [])]
)
def test_only_the_proxy_user_bypasses_the_redirect(uid: int, gid: int, reached: list[str]) -> None:
    net = Segment(1)
    pod = net.pod(0, 2)
    pod.netfilter.restore(SIDECAR)
    listeners = {
        "server": net.pod(0, 3).sockets.tcp_listen(0, 80),
        "proxy": pod.sockets.tcp_listen(0, 15001),
    }
    connection = pod.sockets.tcp_connect(Endpoint(parse_ip("10.2.1.3"), 80))
    connection.owner = Owner("client", 1, None, uid, gid)
    net.settle()
    assert [name for name, each in listeners.items() if each.accept()] == reached


def test_replies_of_the_kernel_have_no_socket() -> None:
    net = Segment(1)
    first, second = net.pod(0, 2), net.pod(0, 3)
    first.netfilter.restore("*filter\n-A OUTPUT -m owner ! --socket-exists -j DROP\nCOMMIT\n")
    assert net.ping(first, "10.2.1.3") is not None
    assert net.ping(second, "10.2.1.2") is None


def test_log_names_the_user_of_a_socket() -> None:
    root = Segment(1).kernels[0].root
    root.netfilter.restore("*filter\n-A OUTPUT -p udp -j LOG --log-uid\nCOMMIT\n")
    sock = root.sockets.udp_bind(0, 0)
    sock.owner = Owner("dig", 1, None, 7, 8)
    sock.send(b"?", Endpoint(parse_ip("127.0.0.1"), 53))
    assert root.kernel.log.records()[-1].text.endswith(" UID=7 GID=8 ")
