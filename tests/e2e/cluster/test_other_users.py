"""A cluster on a multi-user host: what other users can and cannot reach."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import http.client
import json
import os
import socket
import struct
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from podwire import SyncCluster
from podwire.emulator.base.installation import podwire_command
from podwire.emulator.host.sockets.control import ControlClient
from podwire.emulator.net.addr import format_ip, parse_mac
from podwire.emulator.net.wire import vxlan
from tests.support.harness import Podwire, wait_for
from tests.support.listening_sockets import check_all_sockets
from tests.support.other_users import as_nobody

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = [pytest.mark.e2e, pytest.mark.root]

NODE_PORT = 30123
UDP_NODE_PORT = 30124
HOST_PORT = 18080
UDP_HOST_PORT = 18081
ECHO = f"""
apiVersion: v1
kind: Pod
metadata: {{name: echo, labels: {{app: echo}}}}
spec:
  nodeName: node-0
  containers:
    - name: echo
      image: registry.k8s.io/e2e-test-images/agnhost:2.47
      args: [netexec]
      ports:
        - {{containerPort: 8080, hostPort: {HOST_PORT}}}
        - {{containerPort: 8081, hostPort: {UDP_HOST_PORT}, protocol: UDP}}
---
apiVersion: v1
kind: Service
metadata: {{name: echo}}
spec:
  type: NodePort
  selector: {{app: echo}}
  ports: [{{port: 8081, nodePort: {UDP_NODE_PORT}, protocol: UDP}}]
"""
REQUEST = b"GET /version HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"
IP_PKTINFO = 8
REFUSED = "rejected user nobody"


@pytest.fixture(scope="module", autouse=True)
def needs_root() -> None:
    if os.geteuid() != 0:
        pytest.skip("needs root, to become another user")


@pytest.fixture(scope="module")
def shared(home: Path) -> Iterator[Podwire]:
    home.chmod(0o755)
    podwire = Podwire(home, f"u{os.getpid()}")
    start(podwire)
    yield podwire
    podwire.podwire("down")


def start(podwire: Podwire, *options: str) -> None:
    podwire.podwire("up", "--nodes", "2", "--detach", *options)
    podwire.env["KUBECONFIG"] = podwire.podwire("kubeconfig").out.strip()


def ask(address: tuple[str, int]) -> bytes:
    """Return a server's complete response to an HTTP request."""
    with socket.create_connection(address, timeout=60) as sock:
        sock.sendall(REQUEST)
        answer = b""
        try:
            while data := sock.recv(65536):
                answer += data
        except ConnectionResetError:
            pass
        return answer


def has_page(address: tuple[str, int]) -> bool:
    with contextlib.suppress(ConnectionRefusedError):  # kube-proxy opens the port a moment later
        return b"nginx" in ask(address)
    return False


def ports_of(block: str, kind: str) -> list[tuple[str, int]]:
    """The addresses in 127.X.0.0/16 where something listens."""
    found = []
    for line in Path("/proc/net", kind).read_text().splitlines()[1:]:
        words = line.split()
        address, port = words[1].split(":")
        host = format_ip(int.from_bytes(bytes.fromhex(address), "little"))
        if host.startswith(block) and words[3] in ("0A", "07"):
            found.append((host, int(port, 16)))
    return found


def block_of(status: dict[str, Any]) -> str:
    return ".".join(status["nodes"][0]["underlay"].split(".")[:2]) + "."


def test_cluster_files_are_readable_only_by_their_owner(shared: Podwire) -> None:
    def readable() -> list[str]:
        found = []
        for folder, folders, files in os.walk(shared.home):
            found += [
                f"{folder}/{name}" for name in files if os.access(f"{folder}/{name}", os.R_OK)
            ]
            found += [
                f"{folder}/{name}" for name in folders if os.access(f"{folder}/{name}", os.X_OK)
            ]
        return found

    assert as_nobody(lambda: os.access(shared.home, os.R_OK))
    # kubectl and others keep their own files there, in this test.
    ours = (f"{shared.home}/{shared.name}", f"{shared.home}/.{shared.name}")
    assert [path for path in as_nobody(readable) if path.startswith(ours)] == []


@pytest.mark.parametrize(
    "command",
    [
        "kubeconfig --raw >",
        "capture node-0 eth0 -c 1 -w",
        "capture node-0 eth0 -c 1 -w - >",
    ],
)
def test_written_credentials_and_packets_are_private(
    shared: Podwire, tmp_path: Path, command: str
) -> None:
    (file := tmp_path / "output").touch()
    file.chmod(0o644)
    ping = "podwire exec node-1 -- ping -i 0.2 node-0 >/dev/null & trap 'kill $!' EXIT"
    script = f'export PODWIRE_CLUSTER="$1"; {ping}; podwire {command} "$2"'
    shared.run(["sh", "-ec", script, "sh", shared.name, str(file)])
    assert file.stat().st_size > 0
    assert file.stat().st_mode & 0o777 == 0o600


def test_other_users_reach_neither_etcd_nor_services(shared: Podwire) -> None:
    status = shared.status()
    etcd = (f"{block_of(status)}0.51", 2379)
    assert b"etcdserver" in ask(etcd)
    answer = as_nobody(functools.partial(ask, etcd)).decode()
    assert answer.startswith("HTTP/1.1 403 Forbidden")
    assert (
        f"etcd at {etcd[0]}:{etcd[1]} {REFUSED}: only root may connect; 'podwire up --open'"
        in answer
    )
    assert REFUSED in shared.podwire("logs", "etcd").out

    # The API server authenticates its users: without a token, only health and version are served.
    server = status["nodes"][0]["underlay"].replace(".1.1", ".0.101")
    curl = ["curl", "-sk", "-m5", f"https://{server}:6443/api/v1/secrets"]
    assert json.loads(shared.run(curl).out)["reason"] == "Forbidden"

    shared.kubectl("create", "deployment", "web", "--image=nginx")
    service = ("create", "service", "nodeport", "web", "--tcp=80", f"--node-port={NODE_PORT}")
    shared.kubectl(*service)
    shared.kubectl("rollout", "status", "deployment/web", "--timeout=60s")

    node_port = status["nodes"][0]["underlay"], NODE_PORT
    wait_for("the page is served", functools.partial(has_page, node_port))
    answer = as_nobody(functools.partial(ask, node_port)).decode()
    assert f"{NODE_PORT} {REFUSED}: only root may connect; 'podwire up --open'" in answer
    assert f"{NODE_PORT} {REFUSED}" in shared.podwire("logs", "node-0").out


def echo(address: tuple[str, int], timeout_s: float) -> bytes:
    """Return the reply of agnhost's netexec to a datagram, or nothing."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        sock.settimeout(timeout_s)
        sock.sendto(b"echo hello", address)
        with contextlib.suppress(TimeoutError):
            return sock.recv(100)
    return b""


def test_host_ports_and_udp_node_ports_serve_only_the_owner(shared: Podwire) -> None:
    host = shared.status()["nodes"][0]["underlay"]
    shared.kubectl("apply", "-f", "-", stdin=ECHO)
    for port in (UDP_NODE_PORT, UDP_HOST_PORT):
        wait_for("the owner gets a reply", functools.partial(echo, (host, port), 1.0))
    wait_for("the owner is served", lambda: b" 200 " in ask((host, HOST_PORT)))
    assert REFUSED.encode() in as_nobody(functools.partial(ask, (host, HOST_PORT)))

    def is_rejected(port: int) -> bool:
        assert as_nobody(functools.partial(echo, (host, port), 0.5)) == b""
        return f"{host}:{port} {REFUSED}" in shared.podwire("logs", "node-0").out

    for port in (UDP_NODE_PORT, UDP_HOST_PORT):
        wait_for("the datagram is rejected", functools.partial(is_rejected, port))


def check_forwarders(podwire: Podwire, expected: bytes) -> None:
    """Check another user's response from ``url()`` and from the built-in ``port-forward``."""
    command = podwire_command("kubectl", "--name", podwire.name, "--builtin")
    command += ["port-forward", "service/web", ":80"]
    with (
        pytest.MonkeyPatch.context() as patch,
        subprocess.Popen(command, env=podwire.env, stdout=subprocess.PIPE, text=True) as forward,
        contextlib.ExitStack() as stack,
    ):
        stack.callback(forward.terminate)
        patch.setenv("PODWIRE_HOME", str(podwire.home))
        url = stack.enter_context(SyncCluster.attach(podwire.name)).url("web")
        assert forward.stdout is not None
        for address in (url, forward.stdout.readline().split()[2]):
            server = "127.0.0.1", int(address.rpartition(":")[2])
            assert b"nginx" in ask(server)
            assert expected in as_nobody(functools.partial(ask, server))


def test_forwarders_serve_only_the_owner(shared: Podwire) -> None:
    check_forwarders(shared, f"{REFUSED}: only root may connect; 'podwire up --open'".encode())


def received(podwire: Podwire) -> int:
    """Frames that node-0 has got from VXLAN."""
    lines = podwire.node("node-0", "ip", "-s", "link", "show", "flannel.1").out.splitlines()
    at = next(number for number, line in enumerate(lines) if "RX:" in line)
    return int(lines[at + 1].split()[1])


def refused(podwire: Podwire) -> int:
    """Datagrams that node-0 took for those of other users."""

    async def ask_node() -> int:
        async with ControlClient(str(podwire.home / podwire.name / "run/node-0.sock")) as client:
            count: int = (await client.call("status"))["counters"]["refused"]
            return count

    return asyncio.run(ask_node())


def test_only_sockets_of_the_owner_can_send_as_a_node(shared: Podwire) -> None:
    status = shared.status()
    peer = status["nodes"][1]["underlay"]
    link = shared.node("node-0", "ip", "link", "show", "flannel.1").out
    mac = parse_mac(link.partition("link/ether ")[2].split()[0])
    packet = bytes.fromhex("4500001400000000401100000a0201010a020001")
    frame = vxlan.header(1) + mac + bytes(6) + b"\x08\x00" + packet
    before, stopped = received(shared), refused(shared)

    def send(host: str, port: int, claimed: str = "") -> None:
        nodes = status["nodes"]
        to = nodes[0]["underlay"], nodes[0]["vxlan_port"]
        info = struct.pack("=i4s4s", 0, socket.inet_aton(claimed or host), bytes(4))
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
            sock.bind((host, port))
            sock.sendmsg([frame], [(socket.IPPROTO_IP, IP_PKTINFO, info)], 0, to)

    # Another user binds a cluster address, or binds a node's port and claims the node's address.
    as_nobody(functools.partial(send, peer, 0))
    as_nobody(functools.partial(send, "127.0.0.1", 8472, peer))
    wait_for("both are refused", lambda: refused(shared) == stopped + 2)
    assert received(shared) == before
    # No other user can bind the nodes' source ports.
    held = {port for host, port in ports_of("0.0.0.0", "udp") if port >= 32768}
    theirs = {port for host, port in ports_of(peer, "udp") if port >= 32768}
    assert len(theirs) == 4
    assert theirs <= held
    for host in ("127.0.0.1", "0.0.0.0"):
        with pytest.raises(OSError, match="in use"):
            as_nobody(functools.partial(send, host, min(theirs), peer))
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as ours:
        ours.bind((peer, 0))
        ours.sendto(frame, (status["nodes"][0]["underlay"], 8472))
        wait_for("ours arrives", lambda: received(shared) == before + 1)


def test_a_web_page_cannot_use_the_socket_of_the_owner(shared: Podwire) -> None:
    etcd = http.client.HTTPConnection(shared.status()["etcd"]["underlay"], 2379, timeout=60)
    with contextlib.closing(etcd):
        for headers, status in (({}, 200), ({"Origin": "https://example.com"}, 403)):
            etcd.request("POST", "/v3/kv/range", '{"key": "Lw=="}', headers)
            with etcd.getresponse() as response:
                assert response.status == status
                response.read()


def test_all_other_ports_are_closed(shared: Podwire) -> None:
    check_ports(shared)


def test_a_cluster_resumed_with_open_accepts_other_users(shared: Podwire) -> None:
    shared.podwire("stop")
    start(shared, "--open")
    assert "web" in shared.kubectl("get", "deployments", "-o", "name").out
    etcd = (f"{block_of(shared.status())}0.51", 2379)
    assert b"etcdserver" in as_nobody(functools.partial(ask, etcd))
    node_port = shared.status()["nodes"][0]["underlay"], NODE_PORT
    wait_for("another user is served", lambda: as_nobody(functools.partial(has_page, node_port)))
    check_forwarders(shared, b"nginx")
    assert "\nopen: all users" in shared.podwire("status").out


@pytest.mark.parametrize("network", ["calico", "gossip", "weave"])
def test_the_ports_of_networks_are_closed(home: Path, network: str) -> None:
    podwire = Podwire(home, f"{network}{os.getpid()}")
    options = ("--nodes", "1", "--network", network, "--detach", "--with-parent")
    podwire.podwire("up", *options)
    try:
        check_ports(podwire)
    finally:
        podwire.podwire("down")


def check_ports(podwire: Podwire) -> None:
    found = check_all_sockets(podwire)
    assert {2379, 6443, 10250} <= {port for _, port in found.tcp}
    assert 8473 in {port for _, port in found.udp}
    assert found.unix
