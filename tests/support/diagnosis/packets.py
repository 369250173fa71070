"""Builds the steps of traced packets by hand, and the small cluster that they pass.

The pod ``client`` on node-0 connects to the pod ``web`` on node-1, which is behind the Service
``web``.  The nodes route without a tunnel, and node-2 is on no path::

    client: eth0 - veth-client, cni0, eth0 :node-0 === node-1: eth0, cni0, veth-web - eth0 :web

A test takes the part of ``REQUEST`` that it needs, and adds the step at which the packet ends::

    attempt(lost(*TO_NODE_0, drop(NODE_0, "no_route")))
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.diagnosis.core.datapath.loss import Loss, losses_of
from podwire.diagnosis.core.model.attempt import Attempt, Client, Destination, Exchange
from tests.support.diagnosis import evidence as build

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence

Fields = dict[str, Any]

CLIENT_IP = "10.244.0.5"
WEB_IP = "10.244.1.5"
SERVICE_IP = "10.96.0.20"
NODE_0_IP = build.node_ip("node-0")
NODE_1_IP = build.node_ip("node-1")
# Machines and network namespaces.
CLIENT = ("node-0", "cni-client")
NODE_0 = ("node-0", "root")
NODE_1 = ("node-1", "root")
NODE_2 = ("node-2", "root")
WEB = ("node-1", "cni-web")
POD_NAMES = {"cni-client": "client", "cni-web": "web"}
CLIENT_POD = build.pod("client", node="node-0", ip=CLIENT_IP, metadata={"uid": "client"})
WEB_POD = build.pod("web", node="node-1", ip=WEB_IP, metadata={"uid": "web"})


def header(src: str = CLIENT_IP, dst: str = WEB_IP, **fields: Any) -> Fields:
    """Return the ``Header`` of a SYN to port 80."""
    defaults = {"protocol": "tcp", "sport": 4000, "dport": 80, "flags": "S", "length": 60}
    return {"src": src, "dst": dst, **defaults, "ttl": 64, "tunnel": "", "vni": 0, **fields}


SYN_ACK = header(WEB_IP, CLIENT_IP, sport=80, dport=4000, flags="S.")
VXLAN = header(NODE_0_IP, NODE_1_IP, protocol="udp", dport=8472, length=110, tunnel="vxlan", vni=1)
IPIP = header(NODE_0_IP, NODE_1_IP, protocol="ipip", sport=0, dport=0, length=80, tunnel="ipip")


def step(place: tuple[str, str], event: str, **fields: Any) -> Fields:
    """Return a ``Step`` of the client's SYN."""
    texts = ("packet", "device", "reason", "next_hop", "mac", "in_device", "origin", "note")
    return {
        **dict.fromkeys(texts, ""),
        **dict.fromkeys(("outer", "quoted", "rule", "route")),
        "at": 0.0,
        "node": place[0],
        "netns": place[1],
        "event": event,
        "stage": event,
        "detail": event,
        "direction": "request",
        "header": header(),
        "ttl": 64,
        "mtu": 0,
        "link_mtu": 0,
        "next_hops": [],
        "floods": False,
        "is_copy": False,
        **fields,
    }


def drop(place: tuple[str, str], reason: str, **fields: Any) -> Fields:
    return step(place, "drop", **{"reason": reason, "detail": f"{reason}: details", **fields})


def rule(verdict: str = "DROP", **fields: Any) -> Fields:
    """Return a ``MatchedRule`` that a user has added to the chain FORWARD."""
    return {
        **dict.fromkeys(("comment", "note", "policy"), ""),
        "tool": "iptables",
        "table": "filter",
        "chain": "FORWARD",
        "number": 1,
        "text": f"-j {verdict}",
        "verdict": verdict,
        "jumps": False,
        "owner": "user",
        "policies": [],
        **fields,
    }


def filtered(place: tuple[str, str], matched: Fields, **fields: Any) -> Fields:
    """Return the step in which a rule drops or rejects the packet."""
    reason = "netfilter_reject" if matched["verdict"] == "REJECT" else "netfilter_drop"
    return drop(place, reason, rule=matched, origin="rule", **fields)


def policy_drop(**fields: Any) -> Fields:
    """Return the step in which flannel's rules for ingress policies drop the packet."""
    detail = "netfilter_drop: -A FORWARD -o cni0 -j DROP"
    return filtered(NODE_1, rule(owner="daemon"), detail=detail, **fields)


def ingress_policy(*allowed_cidrs: str) -> Fields:
    """Return a NetworkPolicy that admits only these ranges to the pod ``web``."""
    spec = {
        "podSelector": {"matchLabels": {"app": "web"}},
        "policyTypes": ["Ingress"],
        "ingress": [{"from": [{"ipBlock": {"cidr": cidr}}]} for cidr in allowed_cidrs],
    }
    return build.api_object("NetworkPolicy", "web", spec=spec)


def changed(steps: list[Fields], **fields: Any) -> list[Fields]:
    """Return the steps with other values of some fields."""
    return [{**original, **fields} for original in steps]


def as_reply(*steps: Fields, **fields: Any) -> list[Fields]:
    return changed([*steps], **{"direction": "reply", "header": SYN_ACK, **fields})


def mac(machine: str, device: str) -> str:
    """Return a readable stand-in for the MAC address of a device of ``scene``."""
    return f"mac:{machine}:{device}"


IN_CLIENT = [
    step(CLIENT, "sent"),
    step(CLIENT, "route", device="eth0", route=build.route("0.0.0.0/0", "10.244.0.1")),
    step(CLIENT, "neigh", device="eth0", next_hop="10.244.0.1", mac=mac("node-0", "cni0")),
    step(CLIENT, "transmit", device="eth0"),
]
TO_NODE_0 = [*IN_CLIENT, step(NODE_0, "receive", device="veth-client")]
ROUTED_BY_NODE_0 = [
    *TO_NODE_0,
    step(NODE_0, "route", device="eth0", route=build.route("10.244.1.0/24", NODE_1_IP)),
]
TO_WIRE = [
    *ROUTED_BY_NODE_0,
    step(NODE_0, "neigh", device="eth0", next_hop=NODE_1_IP, mac=mac("node-1", "eth0")),
    step(NODE_0, "transmit", device="eth0"),
]
TO_NODE_1 = [*TO_WIRE, step(NODE_1, "receive", device="eth0")]
TO_WEB = [
    *TO_NODE_1,
    step(NODE_1, "route", device="cni0", route=build.route("10.244.1.0/24", device="cni0")),
    step(NODE_1, "neigh", device="cni0", next_hop=WEB_IP, mac=mac("web", "eth0")),
    step(NODE_1, "transmit", device="veth-web"),
    step(WEB, "receive", device="eth0"),
]
REQUEST = [*TO_WEB, step(WEB, "deliver")]
REPLY_TO_NODE_1 = as_reply(step(WEB, "sent"), step(NODE_1, "receive", device="veth-web"))
REPLY_TO_NODE_0 = [*REPLY_TO_NODE_1, *as_reply(step(NODE_0, "receive", device="eth0"))]
REPLY = [*REPLY_TO_NODE_0, *as_reply(step(CLIENT, "deliver"))]
# The SYN to the Service, before node-0 translates it.
TO_SERVICE = header(dst=SERVICE_IP)
SERVICE_TO_NODE_0 = changed(TO_NODE_0, header=TO_SERVICE)


def unresolved(place: tuple[str, str] = NODE_0, next_hop: str = NODE_1_IP, **fields: Any) -> Fields:
    """Return the lookup of a neighbor that does not respond."""
    return step(place, "neigh", **{"device": "eth0", "next_hop": next_hop, **fields})


def exchange(*steps: Fields, **fields: Any) -> Exchange:
    """Return a connection to port 80 of the pod ``web`` that works."""
    defaults = {"purpose": "connect", "protocol": "tcp", "address": WEB_IP, "port": 80}
    return Exchange(steps=steps, **{**defaults, "result": "ok", "text": "connected", **fields})


def lost(*steps: Fields, **fields: Any) -> Exchange:
    """Return a connection that times out."""
    return exchange(*steps, **{"result": "timeout", "text": "no response", **fields})


def attempt(*exchanges: Exchange, **fields: Any) -> Attempt:
    """Return an attempt of the pod ``client``."""
    defaults = {
        "client": Client("client", "node-0", CLIENT_IP, "client"),
        "destination": Destination("web:80", WEB_IP, 80, "tcp"),
    }
    return Attempt(exchanges=exchanges, **defaults | fields)


def loss_of(failed: Exchange, evidence: Evidence | None = None) -> Loss:
    (loss,) = losses_of(attempt(failed), evidence or scene())
    return loss


def _node(name: str, pods: list[Fields]) -> Fields:
    subnet = build.pod_subnet(name).removesuffix(".0/24")
    devices = [
        build.device("lo", "127.0.0.1/8", kind="lo", index=1),
        build.device("eth0", f"{build.node_ip(name)}/24", index=2),
        build.device("flannel.1", kind="vxlan", index=3),
        build.device("cni0", f"{subnet}.1/24", kind="bridge", index=4),
        build.device("veth-other", kind="veth", master="cni0", index=5),
    ]
    namespaces = []
    for pod in pods:
        pod_name, address = pod["metadata"]["name"], f"{pod['status']['podIP']}/24"
        devices.append(build.device(f"veth-{pod_name}", kind="veth", master="cni0", index=6))
        inner = build.device("eth0", address, kind="veth", peer_index=6, mac=mac(pod_name, "eth0"))
        loopback = build.device("lo", "127.0.0.1/8", kind="lo", index=1)
        namespaces.append(build.pod_namespace(pod, devices=[loopback, inner]))
    for device in devices:
        device["mac"] = mac(name, device["name"])
    return build.node(name, root={"devices": devices}, pods=namespaces)


def scene(*changes: tuple[Any, ...], objects: tuple[Fields, ...] = (), **fields: Any) -> Evidence:
    """Return the cluster; other keywords are fields of ``Evidence``.

    A change replaces fields of a node, a namespace or a device.  It is ``("node-0", fields)``,
    ``(NODE_0, fields)`` or ``(NODE_0, "eth0", fields)``.
    """
    nodes = {
        "node-0": _node("node-0", [CLIENT_POD]),
        "node-1": _node("node-1", [WEB_POD]),
        "node-2": _node("node-2", []),
    }
    for place, *device_names, values in changes:
        if isinstance(place, str):
            changed_state = nodes[place]
        else:
            changed_state = _named(nodes[place[0]]["namespaces"], place[1])
        for device_name in device_names:
            changed_state = _named(changed_state["devices"], device_name)
        changed_state.update(values)
    for name in fields.get("silent", ()):
        del nodes[name]
    endpoints = build.endpoint_slice("web", [build.endpoint(WEB_POD)])
    listed = [CLIENT_POD, WEB_POD, build.service("web", ip=SERVICE_IP), endpoints, *objects]
    return build.cluster(*nodes.values(), objects=listed, **fields)


def _named(states: list[Fields], name: str) -> Fields:
    (state,) = (state for state in states if state["name"] == name)
    return state


def deviating(place: tuple[str, str], *deviations: Fields) -> tuple[Any, ...]:
    """Return the change for ``scene`` that gives a namespace these deviations."""
    return place, {"deviations": [*deviations]}


def cut_between_nodes() -> tuple[Any, ...]:
    """Return the change for ``scene`` that cuts the link between node-0 and node-1."""
    return "node-0", {"links": [build.impaired_link("node-1")]}
