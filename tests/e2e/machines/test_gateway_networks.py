"""Every pod network carries packets between machines, through NAT and a small MTU."""

from __future__ import annotations

import json
import re
import sys
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.cluster.multihost.gateway.stand_ins import RESERVED_FILES
from tests.support.cluster.diagnosis import pod, service
from tests.support.harness import wait_for
from tests.support.machines import Host, Hosts
from tests.support.other_packages import metadata_of
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.e2e

EXAMPLE = ROOT / "examples" / "own-network"
# The IP and ICMP headers of a ping.
PING_OVERHEAD = 28
ASK_UDP = """
import socket, sys
sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
sock.settimeout(1)
sock.connect((sys.argv[1], int(sys.argv[2])))
sock.send(b"hostname")
print(sock.recv(100).decode())
"""


def start(first: Host, *others: Host, fields: str) -> None:
    """Start one node on each machine, in order, and a pod ``web-N`` on each ``node-N``."""
    (first.disk / "cluster.yaml").write_text(fields)
    file = str(first.home / "cluster.yaml")
    first.podwire("up", "--detach", "--nodes", "1", "--listen", first.ip, file)
    token = first.podwire("machines", "token").out.strip()
    for host in others:
        host.env["PODWIRE_TOKEN"] = token
        host.podwire("machines", "join", first.ip, "--nodes", "1", "--detach")
    numbers = range(1 + len(others))
    create(first, *(pod(f"web-{at}", f"node-{at}", "nginx", f"web-{at}") for at in numbers))
    first.kubectl("wait", "--for=condition=Ready", "pods", "--all", "--timeout=60s")


def create(host: Host, *items: dict[str, Any]) -> None:
    manifest = json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
    host.kubectl("create", "--validate=false", "-f", "-", stdin=manifest)


def succeeds(host: Host, node: str, script: str) -> bool:
    return host.node(node, "sh", "-c", script, check=False).code == 0


def check_delivery(host: Host) -> None:
    """Each node fetches a page from every pod, and sends it a packet that must be fragmented."""
    pods = [each for each in host.get("pods")["items"] if each["metadata"]["name"][:3] == "web"]
    probes = " && ".join(
        f"curl -fsS -m2 -o /dev/null {ip} && ping -c1 -W2 -s 4000 {ip}"
        for ip in (each["status"]["podIP"] for each in pods)
    )
    for node in (each["spec"]["nodeName"] for each in pods):
        wait_for(f"{node} reaches all pods", lambda node=node: succeeds(host, node, probes))


def routes(host: Host) -> dict[str, str]:
    return {each["name"]: each["route"] for each in host.status()["machines"]}


@pytest.fixture
def three() -> Iterator[tuple[Host, Host, Host]]:
    with Hosts() as hosts:
        yield hosts.add("a"), hosts.add("b", mtu=1280), hosts.add("c", nat=True)


@pytest.fixture
def two() -> Iterator[tuple[Host, Host]]:
    with Hosts() as hosts:
        yield hosts.add("a"), hosts.add("b", mtu=1280, nat=True)


@pytest.mark.parametrize("network", ["gossip", "weave"])
def test_networks_that_discover_their_nodes(three: tuple[Host, Host, Host], network: str) -> None:
    start(*three, fields=f"network: {network}")
    check_delivery(three[0])


def test_calico_with_ip_in_ip_bfd_and_a_password(two: tuple[Host, Host]) -> None:
    a, b = two
    start(a, b, fields="{controlTraffic: host, network: {type: calico, bfd: {interval: 1000ms}}}")
    check_delivery(a)

    def count(pattern: str, *question: str) -> int:
        return len(re.findall(pattern, a.node("node-1", "birdc", "show", *question).out))

    wait_for("BFD is up", lambda: count(r"\bUp\b", "bfd", "sessions") == 1)
    secret = {"name": "bgp", "namespace": "kube-system"}
    password = {"secretKeyRef": {"name": "bgp", "key": "mesh"}}
    create(
        a, {"apiVersion": "v1", "kind": "Secret", "metadata": secret, "stringData": {"mesh": "x"}}
    )
    create(
        a,
        {
            "apiVersion": "crd.projectcalico.org/v1",
            "kind": "BGPConfiguration",
            "metadata": {"name": "default"},
            "spec": {"nodeMeshPassword": password},
        },
    )
    # The two ends of the connection between b's node and its gateway.
    signed = ["ss", "-tniH", "state", "established", "( sport = 1790 or dport = 1790 )"]
    wait_for("signed connections", lambda: b.run(signed).out.count("md5keys") == 2)
    wait_for("the session is back", lambda: count("Established", "protocols") == 1)


def test_a_plug_in_network_with_shared_ports(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with Hosts() as hosts:
        a, b = hosts.add("a"), hosts.add("b", mtu=1280, nat=True)
        for host in (a, b):
            host.env["PYTHONPATH"] = f"{ROOT}:{EXAMPLE}:{metadata_of(EXAMPLE, tmp_path / host.ip)}"
        # Too few open files for a socket at each port of b's node.
        plain, limit = a.command, ["prlimit", f"--nofile={RESERVED_FILES + 11}"]
        monkeypatch.setattr(a, "command", lambda argv: plain([*limit, *argv]))
        start(a, b, fields="network: static")
        assert a.run(["ss", "-lntuH"]).out.count("0.0.0.0%lo:") == 3
        assert a.kubectl("exec", "web-1", "--", "hostname").out == "web-1\n"
        kubelet = f"http://{a.status()['nodes'][1]['underlay']}:10250"
        stranger = ["setpriv", "--reuid=65534", "curl", "-s", "--noproxy", "*", kubelet]
        assert "rejected user" in a.run(stranger).out
        # The example routes only to the nodes that exist when it starts.
        a.podwire("crash", "node-0")
        a.podwire("heal", "node-0")
        a.kubectl("wait", "--for=condition=Ready", "pods", "--all", "--timeout=60s")
        wait_for("node-1 reaches node-0's pod", lambda: succeeds(a, "node-1", fetch(a, "web-0")))


def fetch(host: Host, name: str) -> str:
    return f"curl -fsS -m1 -o /dev/null {host.get('pod', name)['status'].get('podIP')}"


@pytest.fixture(scope="module")
def flannel() -> Iterator[dict[str, Host]]:
    """c and d can dial b, but not each other."""
    with Hosts() as hosts:
        a, b = hosts.add("a"), hosts.add("b", mtu=1280)
        c, d = hosts.add("c", nat=True), hosts.add("d", nat=True)
        c.run(["ip", "route", "add", "blackhole", d.ip])
        start(a, b, c, d, fields="{controlTraffic: emulated, network: flannel}")
        yield hosts.by_name


def test_machines_link_directly_if_one_can_dial_the_other(flannel: dict[str, Host]) -> None:
    check_delivery(flannel["a"])
    wanted = {"a": "direct", "b": "direct", "d": "relayed"}
    wait_for("c's links", lambda: routes(flannel["c"]).items() >= wanted.items())


def test_the_real_mtu_does_not_show(flannel: dict[str, Host]) -> None:
    b = flannel["b"]
    ip = b.get("pod", "web-3")["status"]["podIP"]
    ping = f"ping -c1 -W2 -M do -s {1450 - PING_OVERHEAD} {ip}"
    wait_for("a full-size ping", lambda: succeeds(b, "node-1", ping))


def test_node_ports_and_ssh_cross_machines(flannel: dict[str, Host]) -> None:
    c = flannel["c"]
    udp = ["serve-hostname", "--udp", "--http=false", "--port=53"]
    create(
        c,
        pod("echo", "node-1", "registry.k8s.io/e2e-test-images/agnhost:2.53", "echo", args=udp),
        service("web", "web-1", type="NodePort", ports=[{"port": 80, "nodePort": 30080}]),
        service(
            "echo",
            "echo",
            type="NodePort",
            ports=[{"port": 53, "nodePort": 30053, "protocol": "UDP"}],
        ),
    )
    far = next(node for node in c.status()["nodes"] if node["name"] == "node-3")
    wait_for("from a node", lambda: succeeds(c, "node-2", f"curl -fsS -m2 {far['ip']}:30080"))
    curl = ["curl", "-sm2", "--noproxy", "*", f"http://{far['underlay']}:30080"]
    wait_for("TCP from the host", lambda: "nginx" in c.run(curl, check=False).out)
    ask = [sys.executable, "-c", ASK_UDP, far["underlay"], "30053"]
    wait_for("UDP from the host", lambda: c.run(ask, check=False).out.strip() == "echo")
    assert c.node("laptop", "ssh", "root@node-3", "hostname").out == "node-3\n"


def test_direct_links_outlive_the_first_machine(flannel: dict[str, Host]) -> None:
    a, c = flannel["a"], flannel["c"]
    direct, relayed = fetch(a, "web-1"), fetch(a, "web-3")
    wait_for("a direct link", lambda: succeeds(c, "node-2", direct) and routes(c)["b"] == "direct")
    a.unplug()
    try:
        wait_for("a is lost", lambda: routes(c)["a"] == "down")
        assert succeeds(c, "node-2", direct)
        # As after a power loss, nothing responds: curl's exit code for a timeout.
        assert c.node("node-2", "sh", "-c", relayed, check=False).code == 28
    finally:
        a.plug()
    wait_for("the relay is back", lambda: succeeds(c, "node-2", relayed))
