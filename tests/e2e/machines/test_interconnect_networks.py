"""Every pod network carries packets between machines, through NAT and a small MTU."""

from __future__ import annotations

import json
import re
import sys
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

import pytest

from podwire.cluster.multihost.interconnect.stand_ins import RESERVED_FILES
from tests.support.builders import pod, service
from tests.support.harness import RESPONSE_TIMEOUT_S, wait_for
from tests.support.machines import Host, Hosts
from tests.support.networks.bgp_passwords import password_role
from tests.support.other_packages import metadata_of
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.e2e

EXAMPLE = ROOT / "examples" / "own-network"
TOKEN = "k7Qm2Xw9Lp4Rt8Vb3Nc6Hd5Jf1Gs0Zy4"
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


def start(first: Host, *others: Host, fields: str, nodes: int = 1) -> list[str]:
    """Start ``nodes`` on the first machine, one on each other, and a pod ``web-N`` on ``node-N``.

    Returns the pods' addresses.
    """
    (first.disk / "cluster.yaml").write_text(fields)
    file = str(first.home / "cluster.yaml")
    for host in (first, *others):
        host.env["PODWIRE_TOKEN"] = TOKEN
    first.podwire("up", "--detach", "--nodes", str(nodes), "--listen", first.ip, file)
    for host in others:
        host.podwire("machines", "join", first.ip, "--nodes", "1", "--detach")
    return start_pods(first, *range(nodes + len(others)))


def start_pods(host: Host, *numbers: int) -> list[str]:
    create(host, *(pod(f"web-{at}", f"node-{at}", app=f"web-{at}") for at in numbers))
    wait = ["wait", "--for=condition=Ready", "--timeout=60s", "-o=jsonpath={.status.podIP} "]
    return host.kubectl(*wait, *(f"pod/web-{at}" for at in numbers)).out.split()


def create(host: Host, *items: dict[str, Any]) -> None:
    manifest = json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
    host.kubectl("create", "--validate=false", "-f", "-", stdin=manifest)


def succeeds(host: Host, node: str, script: str) -> bool:
    return host.node(node, "sh", "-c", script, check=False).code == 0


def check_delivery(host: Host, node: str, *ips: str) -> None:
    """A node fetches a page from each pod, and exchanges packets that must be fragmented."""
    assert ips
    probes = " && ".join(f"{fetch(ip)} && ping -c1 -W2 -s 4000 {ip}" for ip in ips)
    wait_for(f"{node} reaches {ips}", lambda: succeeds(host, node, probes))


def fetch(ip: str, limit_s: int = 2) -> str:
    return f"curl -fsS -m{limit_s} -o /dev/null {ip}"


def routes(host: Host) -> dict[str, str]:
    return {each["name"]: each["route"] for each in host.status()["machines"]}


@pytest.fixture
def two() -> Iterator[tuple[Host, Host]]:
    with Hosts() as hosts:
        yield hosts.add("a"), hosts.add("b", mtu=1280, nat=True)


def test_weave_discovers_the_nodes_of_other_machines(two: tuple[Host, Host]) -> None:
    _, behind_nat = start(*two, fields="network: weave")
    check_delivery(two[0], "node-0", behind_nat)


def test_gossip_relays_along_a_line_that_crosses_machines(two: tuple[Host, Host]) -> None:
    a, _ = two
    ips = start(*two, fields="network: gossip", nodes=3)
    check_delivery(a, "node-0", ips[1], ips[3])
    # node-3, on the other machine, becomes the second relay.
    a.podwire("cut", "node-0", "node-1,node-3")
    a.podwire("cut", "node-2", "node-1")
    check_delivery(a, "node-0", ips[1])
    trace = json.loads(a.podwire("trace", "web-0", "web-1:80", "-o", "json").out)
    assert trace["relays"] == {"request": ["node-2", "node-3"], "reply": ["node-3", "node-2"]}


def test_ipv6_between_machines_that_have_none(two: tuple[Host, Host]) -> None:
    a, b = two
    # The first node has the IPv6 address that the second one would get by default.
    node_0 = "{ip: '172.17.4.50,fd00:172:17::4:202'}"
    fields = f"{{ipFamily: ipv6, controlTraffic: host, network: calico, nodes: [{node_0}]}}"
    here, there = start(a, b, fields=fields)
    for host, node, address in ((a, "node-0", there), (b, "node-1", here)):
        probes = f"{fetch(f'[{address}]')} -g && ping -c1 -W2 -s 4000 {address}"
        wait_for(f"{node} reaches {address}", partial(succeeds, host, node, probes))


def test_calico_with_ip_in_ip_bfd_and_a_password(two: tuple[Host, Host]) -> None:
    a, b = two
    fields = "{controlTraffic: host, network: {type: calico, bfd: {interval: 1000ms}}}"
    behind_nat = start(a, b, fields=fields)[1]
    secret = {"name": "bgp", "namespace": "kube-system"}
    password = {"secretKeyRef": {"name": "bgp", "key": "mesh"}}
    create(
        a,
        {"apiVersion": "v1", "kind": "Secret", "metadata": secret, "stringData": {"mesh": "x"}},
        *password_role("bgp"),
        {
            "apiVersion": "crd.projectcalico.org/v1",
            "kind": "BGPConfiguration",
            "metadata": {"name": "default"},
            "spec": {"nodeMeshPassword": password},
        },
    )
    # Both sockets of the connection between b's node and its interconnect.  They stay open only
    # while the nodes are on the shortcut, so no command has run on a node yet.
    signed = ["ss", "-tniH", "state", "established", "( sport = 1790 or dport = 1790 )"]
    wait_for("signed connections", lambda: b.run(signed).out.count("md5keys") == 2)

    def count(pattern: str, *question: str) -> int:
        return len(re.findall(pattern, a.node("node-1", "birdc", "show", *question).out))

    check_delivery(a, "node-0", behind_nat)
    wait_for("BFD is up", lambda: count(r"\bUp\b", "bfd", "sessions") == 1)
    # After the shortcut, a new session still needs a signed handshake.
    a.node("node-1", "birdc", "disable", "all")
    assert count("Established", "protocols") == 0
    a.node("node-1", "birdc", "enable", "all")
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
        ips = start(a, b, fields="network: static")
        assert a.run(["ss", "-lntuH"]).out.count("0.0.0.0%lo:") == 3
        assert a.kubectl("exec", "web-1", "--", "hostname").out == "web-1\n"
        kubelet = f"http://{a.status()['nodes'][1]['underlay']}:10250"
        stranger = ["setpriv", "--reuid=65534", "curl", "-s", "--noproxy", "*", kubelet]
        assert "rejected user" in a.run(stranger).out
        # The example reads the nodes when it starts, and node-0 started alone.
        check_delivery(a, "node-0", ips[1])

        b.podwire("nodes", "add", "--machine", "b")
        check_delivery(b, "node-2", *ips)
        rules = a.node("node-0", "iptables", "-t", "nat", "-S", "POSTROUTING").out
        assert rules.count("-j MASQUERADE") == 1
        assert [node["restarts"] for node in a.status()["nodes"]] == [0, 0, 0]


class Flannel(NamedTuple):
    """node-0 is on a, node-1 on b and node-2 on c; ``ips`` are their pods' addresses."""

    a: Host
    b: Host
    c: Host
    ips: list[str]


@pytest.fixture(scope="module")
def flannel() -> Iterator[Flannel]:
    """c can dial b, unless a test prevents it."""
    with Hosts() as hosts:
        a, b, c = hosts.add("a"), hosts.add("b", mtu=1280), hosts.add("c", nat=True)
        yield Flannel(
            a, b, c, start(a, b, c, fields="{controlTraffic: emulated, network: flannel}")
        )


def test_joins_log_no_lost_machines(flannel: Flannel) -> None:
    logs = [path for host in flannel[:3] for path in host.disk.rglob("supervisor.log")]
    assert len(logs) == 3
    for path in logs:
        assert "does not respond" not in path.read_text()


def test_the_real_mtu_does_not_show(flannel: Flannel) -> None:
    ping = f"ping -c1 -W2 -M do -s {1450 - PING_OVERHEAD} {flannel.ips[2]}"
    wait_for("a full-size ping", lambda: succeeds(flannel.b, "node-1", ping))


def test_node_ports_and_ssh_cross_machines(flannel: Flannel) -> None:
    c = flannel.c
    udp = ["serve-hostname", "--udp", "--http=false", "--port=53"]
    create(
        c,
        pod(
            "echo",
            "node-0",
            image="registry.k8s.io/e2e-test-images/agnhost:2.53",
            app="echo",
            args=udp,
        ),
        service("web", "web-0", type="NodePort", ports=[{"port": 80, "nodePort": 30080}]),
        service(
            "echo",
            "echo",
            type="NodePort",
            ports=[{"port": 53, "nodePort": 30053, "protocol": "UDP"}],
        ),
    )
    far = next(node for node in c.status()["nodes"] if node["name"] == "node-1")
    wait_for("from a node", lambda: succeeds(c, "node-2", f"curl -fsS -m2 {far['ip']}:30080"))
    curl = ["curl", "-sm2", "--noproxy", "*", f"http://{far['underlay']}:30080"]
    wait_for("TCP from the host", lambda: "nginx" in c.run(curl, check=False).out)
    ask = [sys.executable, "-c", ASK_UDP, far["underlay"], "30053"]
    wait_for("UDP from the host", lambda: c.run(ask, check=False).out.strip() == "echo")
    assert c.node("laptop", "ssh", "root@node-1", "hostname").out == "node-1\n"


def test_links_are_direct_if_possible_and_else_relayed(flannel: Flannel) -> None:
    a, b, c, ips = flannel
    check_delivery(c, "node-2", *ips[:2])
    wait_for("a direct link", lambda: routes(c)["b"] == "direct")
    a.unplug()
    try:
        wait_for("a is lost", lambda: routes(c)["a"] == "down")
        assert succeeds(c, "node-2", fetch(ips[1], RESPONSE_TIMEOUT_S))
        # As after a power loss, nothing responds: curl's exit code for a timeout.
        assert c.node("node-2", "curl", "-sm1", ips[0], check=False).code == 28
    finally:
        a.plug()
    c.run(["ip", "route", "add", "blackhole", b.ip])
    check_delivery(c, "node-2", *ips[:2])
    wait_for("a relayed link", lambda: routes(c)["b"] == "relayed")
