"""A node with three pods in two namespaces, whose policies are the datastore's resources."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any

from podwire.agents.calico.cni.core.pod_links import GATEWAY6
from podwire.agents.calico.felix.core.apply import Dataplane
from podwire.agents.calico.felix.core.compute import compute
from podwire.agents.calico.felix.core.state_reader import read_state
from podwire.agents.calico.kubecontrollers.core.conversion import endpoint_labels, namespace_profile
from podwire.agents.calico.resources.kinds import endpoint_name, new_resource, resource_key
from podwire.agents.calico.resources.validation.resource import prepare
from podwire.agents.calico.store.datastore import KVPair
from podwire.emulator.net.addr import V6, Prefix, format_ip, parse_address
from podwire.emulator.net.stack.ip.fib import Route
from podwire.emulator.net.wire import icmpv4, ip, tcp, udp
from tests.support.networks.calico_kernels import CalicoSegment

if TYPE_CHECKING:
    from podwire.emulator.net.stack.packet import Drop, Packet

Object = dict[str, Any]
NODE = "172.17.4.201"
NAMESPACES = {"shop": {"team": "a"}, "bank": {"team": "b", "gold": "1"}}
# name: (namespace, labels, host number, named ports)
PODS = {
    "web": ("shop", {"app": "web", "tier": "front"}, 2, {("http", "TCP"): 80}),
    "api": ("shop", {"app": "api"}, 3, {("http", "TCP"): 8080, ("dns", "UDP"): 53}),
    "vault": ("bank", {"app": "api", "tier": "back"}, 4, {}),
}
PORTS = (53, 80, 443, 8080)


def labels_of(pod: str) -> dict[str, str]:
    return PODS[pod][1]


def address_of(pod: str, version: int = 4) -> str:
    return in_family(NODE if pod == "host" else f"192.168.0.{PODS[pod][2]}", version)


def in_family(text: str, version: int) -> str:
    """For IPv6, move the IPv4 addresses and networks in a text to fd00::/96."""

    def moved(match: re.Match[str]) -> str:
        address = format_ip(parse_address(f"fd00::{match[1]}"))
        return f"{address}/{96 + int(match[2])}" if match[2] else address

    return text if version == 4 else re.sub(r"(\d+\.\d+\.\d+\.\d+)(?:/(\d+))?", moved, text)


class Sink:
    """A pod's sockets that keep what they get."""

    def __init__(self) -> None:
        self.got: list[bytes] = []

    def deliver(self, packet: Packet) -> Drop | None:
        self.got.append(packet.data)
        return None

    def icmp_echo_reply(self, packet: Packet) -> None:
        self.got.append(packet.data)

    def icmp_error(self, packet: Packet) -> None:
        """Nothing has arrived."""


class PolicyNode:
    """One node with three pods in two namespaces; made once, its policies change."""

    def __init__(self, version: int = 4) -> None:
        self.version = version
        self.net = CalicoSegment(1, tunnel=False)
        self.kernel = self.net.kernels[0]
        self.root = self.kernel.root
        self.pods = {name: self.net.pod(0, PODS[name][2], name) for name in PODS}
        for pod in self.pods.values():
            self.net.ping(pod, NODE)
            self.net.ping(self.root, format_ip(pod.addrs()[1].ip))
        if version == 6:
            self._add_ipv6()
        self.sinks: dict[str, Sink] = {}
        for name, pod in (*self.pods.items(), ("host", self.root)):
            self.sinks[name] = pod.delivery = Sink()
        self.plane = Dataplane(self.root, version=version)
        self.port = 10000
        base = [namespace_profile({"metadata": {"name": n, "labels": NAMESPACES[n]}})
                for n in NAMESPACES]  # fmt: skip
        base += [self._endpoint(name) for name in PODS]
        bgp = {f"ipv{version}Address": in_family(f"{NODE}/24", version)}
        self.base = [*base, new_resource("Node", "kube-0", {"bgp": bgp})]

    def _add_ipv6(self) -> None:
        for name, ns in (("host", self.root), *self.pods.items()):
            for dev in ns.devices:
                ns.sysctl[f"net.ipv6.conf.{dev}.accept_dad"] = 0
                ns.sysctl[f"net.ipv6.conf.{dev}.disable_ipv6"] = 0
            ns.addr_add("eth0", parse_address(address_of(name, 6)), 128)
        for pod in self.pods.values():
            pod.route_add(Route(Prefix(V6, 0), "eth0", GATEWAY6))
        self.root.sysctl["net.ipv6.conf.all.forwarding"] = 1

    def _endpoint(self, name: str) -> Object:
        namespace, labels, host, ports = PODS[name]
        pod = {"metadata": {"name": name, "namespace": namespace, "labels": labels}, "spec": {}}
        networks = [in_family(f"192.168.0.{host}/32", self.version)]
        spec = {
            "orchestrator": "k8s", "node": "kube-0", "pod": name, "endpoint": "eth0",
            "interfaceName": f"cali{host:011d}", "ipNetworks": networks,
            "profiles": [f"kns.{namespace}"],
            "ports": [{"name": n, "protocol": p, "port": v} for (n, p), v in ports.items()],
        }  # fmt: skip
        return new_resource(
            "WorkloadEndpoint", endpoint_name("kube-0", "k8s", name), spec,
            namespace=namespace, labels=endpoint_labels(pod),
        )  # fmt: skip

    def items(self, policies: list[Object]) -> dict[str, KVPair]:
        """The datastore with these policies in it."""
        items = {}
        for resource in (*self.base, *(prepare(policy) for policy in policies)):
            meta = resource["metadata"]
            key = resource_key(resource["kind"], meta["name"], meta.get("namespace", ""))
            items[key] = KVPair(key, resource, 1)
        return items

    def install(self, policies: list[Object]) -> None:
        state = read_state(self.items(policies), "kube-0", version=self.version)
        assert state.rejected == ()
        assert self.plane.apply(compute(state))

    def passes(self, src: str, dst: str, proto: str, port: int) -> bool:
        """Send one first packet; True if it arrives."""
        self.port = self.port + 1 if self.port < 60000 else 10000
        a, b = (parse_address(address_of(each, self.version)) for each in (src, dst))
        if proto == "UDP":
            number, body = 17, udp.Udp(self.port, port, b"x").emit(a, b)
        elif proto == "TCP":
            number, body = 6, tcp.Tcp(self.port, port, 1, 0, tcp.SYN, 100).emit(a, b)
        else:
            number, body = 1, icmpv4.echo_request(self.port, 1, b"x").emit()
        sender = self.root if src == "host" else self.pods[src]
        # The kernel handles a ping itself, and policies let its reply pass.
        sink = self.sinks[src if number == 1 else dst]
        sink.got.clear()
        # Without the connections of earlier packets, policies decide on this one.
        for connection in list(self.root.netfilter.conntrack):
            self.root.netfilter.conntrack.delete(connection)
        sender.output(ip.build(a, b, number, body))
        self.net.settle()
        return bool(sink.got)
