"""Tiers and cluster-wide policies on real packets, compared with a reading of their specification.

The reference knows nothing of the conversion, of chains or of marks.  The rulings that explain a
trace must agree with it too.
"""

from __future__ import annotations

import functools
import math
from typing import TYPE_CHECKING

import pytest
from hypothesis import Phase, given, settings
from hypothesis import strategies as st

from podwire.agents.calico.kubecontrollers.core.cluster_policies import global_policy
from podwire.agents.calico.kubecontrollers.core.conversion import network_policy
from podwire.agents.calico.resources.kinds import new_resource
from podwire.agents.calico.tools.policy_rulings import rulings
from podwire.agents.networkpolicy.core.flows import End, Flow
from podwire.agents.networkpolicy.core.model import Policy
from podwire.agents.networkpolicy.core.rulings import ruling_of
from podwire.agents.networkpolicy.core.verdicts import decisive
from podwire.emulator.kube.cluster_policy.validation import errors
from tests.property.networks.test_felix_policies import (
    in_nets,
    k8s_policies,
    k8s_side,
    label_match,
    pod_selectors,
    space_selectors,
)
from tests.support.effort import examples
from tests.support.networks.calico_policy_world import (
    NAMESPACES,
    PODS,
    PORTS,
    Object,
    PolicyNode,
    address_of,
    labels_of,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

Packet = tuple[str, str, str, int]
world = functools.cache(PolicyNode)
ENDS = [(src, dst) for src in PODS for dst in (*PODS, "host") if src != dst]
WORDS = {"ingress": "from", "egress": "to"}


# The reference -------------------------------------------------------------------------------


def is_peer(peer: Object, end: str) -> bool:
    if "networks" in peer:
        return in_nets(address_of(end), peer["networks"])
    if end == "host" or "nodes" in peer:
        return False
    pods = peer.get("pods") or {"namespaceSelector": peer["namespaces"], "podSelector": {}}
    is_in_namespace = label_match(pods["namespaceSelector"], NAMESPACES[PODS[end][0]])
    return is_in_namespace and label_match(pods["podSelector"], labels_of(end))


def has_port(port: Object, packet: Packet) -> bool:
    _, dst, protocol, number = packet
    if "name" in port:
        return dst != "host" and PODS[dst][3].get((port["name"], protocol)) == number
    return port["protocol"] == protocol and port["start"] <= number <= port["end"]


def first_action(policies: list[Object], direction: str, packet: Packet) -> str | None:
    """Return the action of the first matching rule; None if no policy has a say."""
    peer, own = packet[:2] if direction == "ingress" else packet[1::-1]
    selecting = [each for each in policies if is_peer(each["subject"], own) and each[direction]]
    for policy in sorted(selecting, key=lambda each: each["priority"]):
        for rule in policy[direction]:
            is_for_port = not rule["ports"] or any(has_port(e, packet) for e in rule["ports"])
            if is_for_port and any(is_peer(each, peer) for each in rule["peers"]):
                return rule["action"]
    return "" if selecting else None


def decisions(case: Object, direction: str, packet: Packet) -> Iterator[str | None]:
    """Yield the decision of each tier, in their order."""
    own = packet[direction == "ingress"]
    custom = math.inf if case["order"] is None else case["order"]
    orders = {"Admin": 1e3, "default": 1e6, "Baseline": 1e7, "custom": custom}
    for tier in sorted(orders, key=orders.__getitem__):
        if tier != "default":
            members = [each for each in case["policies"] if each["tier"] == tier]
            action = first_action(members, direction, packet)
            yield case["defaultAction"] if action == "" and tier == "custom" else action
            continue
        written, kind = case["namespaced"], direction.capitalize()
        closed = [each | {"spec": each["spec"] | {direction: []}} for each in written]
        if not k8s_side(closed, own, kind, packet):
            yield "Allow" if k8s_side(written, own, kind, packet) else "Deny"


def allows(case: Object, direction: str, packet: Packet) -> bool:
    final = (each for each in decisions(case, direction, packet) if each in ("Allow", "Deny"))
    return next(final, "Allow") == "Allow"


# Generated policies, and their written forms -------------------------------------------------

inside = st.one_of(
    st.fixed_dictionaries({"namespaces": space_selectors}),
    st.fixed_dictionaries(
        {
            "pods": st.fixed_dictionaries(
                {"namespaceSelector": space_selectors, "podSelector": pod_selectors}
            )
        }
    ),
)
NETS = ["0.0.0.0/0", "192.168.0.2/31", "192.168.0.4/32", "172.17.0.0/16", "::/0"]
networks = st.lists(st.sampled_from(NETS), min_size=1, max_size=3, unique=True)
outside = networks.map(lambda nets: {"networks": nets}) | st.just({"nodes": {}})
numbered = st.builds(
    lambda protocol, ends: {"protocol": protocol, "start": ends[0], "end": ends[1]},
    st.sampled_from(["TCP", "UDP"]),
    st.sampled_from([(53, 53), (80, 80), (53, 80), (81, 8080)]),
)
named = st.sampled_from([{"name": each} for each in ("http", "dns", "9p", "80")])


@st.composite
def rules(draw, direction: str) -> Object:
    peers = inside | outside if direction == "egress" else inside
    return {
        "action": draw(st.sampled_from(["Deny", "Allow", "Pass"])),
        "peers": draw(st.lists(peers, min_size=1, max_size=2)),
        "ports": draw(st.lists(numbered | named, max_size=2)),
    }


def with_types(policy: Object) -> Object:
    """Fill in the default of ``policyTypes``, as the API server does."""
    types = ["Ingress", "Egress"] if policy["spec"].get("egress") else ["Ingress"]
    return policy | {"spec": {"policyTypes": types} | policy["spec"]}


policies = st.fixed_dictionaries(
    {
        "tier": st.sampled_from(["Admin", "Baseline", "custom"]),
        "is_old": st.booleans(),
        "priority": st.integers(0, 1000),
        "subject": inside,
        **{each: st.lists(rules(each), max_size=3) for each in WORDS},
    }
)
cases = st.fixed_dictionaries(
    {
        "policies": st.lists(policies, min_size=2, max_size=5, unique_by=lambda e: e["priority"]),
        "namespaced": st.lists(k8s_policies(0).map(with_types), max_size=1),
        "order": st.sampled_from([10, 5000, 2e6, None]),
        "defaultAction": st.sampled_from(["Deny", "Pass"]),
    }
)


def written_port(port: Object, is_old: bool) -> Object:
    if "name" in port:
        return {"namedPort" if is_old else "destinationNamedPort": port["name"]}
    protocol, start, end = port.values()
    if is_old:
        single = {"portNumber": {"protocol": protocol, "port": start}}
        return single if start == end else {"portRange": port}
    ports = {"number": start} if start == end else {"range": {"start": start, "end": end}}
    return {protocol.lower(): {"destinationPort": ports}}


def converted(policy: Object, name: str) -> Object:
    """Write a policy in one of the API's versions, and convert it."""
    is_old = policy["is_old"] and policy["tier"] == "Admin"
    spec = {"priority": policy["priority"], "subject": policy["subject"]}
    if not is_old:
        spec["tier"] = policy["tier"].replace("custom", "Admin")
    for direction, word in WORDS.items():
        spec[direction] = []
        for rule in policy[direction]:
            action = rule["action"] if is_old else rule["action"].replace("Allow", "Accept")
            spec[direction].append({"action": action, word: rule["peers"]})
            if ports := [written_port(each, is_old) for each in rule["ports"]]:
                spec[direction][-1]["ports" if is_old else "protocols"] = ports
    written = {
        "apiVersion": f"policy.networking.k8s.io/v1alpha{1 if is_old else 2}",
        "kind": "AdminNetworkPolicy" if is_old else "ClusterNetworkPolicy",
        "metadata": {"name": name},
        "spec": spec,
    }
    assert errors(written) == []
    return global_policy(written)


def resources(case: Object) -> list[Object]:
    found = []
    for number, policy in enumerate(case["policies"]):
        resource = converted(policy, f"p{number}")
        if policy["tier"] != "custom":
            found.append(resource)
            continue
        # A rule that matches nothing leaves no rule behind, but the policy still isolates.
        types = [each.capitalize() for each in WORDS if policy[each]]
        spec = resource["spec"] | {"tier": "custom", "types": types}
        found += [new_resource("GlobalNetworkPolicy", f"p{number}", spec)] if types else []
    return found


def end_of(name: str, port: int) -> End:
    if name == "host":
        return End(name, address_of(name), port)
    namespace, labels, _, ports = PODS[name]
    declared = [{"name": n, "protocol": p, "containerPort": v} for (n, p), v in ports.items()]
    metadata = {"name": name, "namespace": namespace, "labels": labels}
    pod = {"metadata": metadata, "spec": {"containers": [{"ports": declared}]}}
    return End(name, address_of(name), port, pod, NAMESPACES[namespace])


def is_ruled_open(case: Object, objects: Object, direction: str, packet: Packet) -> bool:
    src, dst, protocol, port = packet
    flow = Flow(direction, protocol.lower(), end_of(src, 1), end_of(dst, port))
    own = [
        ruling_of(each, flow)
        for each in map(Policy, case["namespaced"])
        if direction in each.directions and each.selects(flow.own.namespace, flow.own.labels)
    ]
    found = decisive([*own, *rulings(flow, objects)])
    return not found or next((each.action for each in found if each.action), "") == "allow"


# Shrinking such a case takes minutes.
@settings(max_examples=examples(60), deadline=None, phases=[Phase.generate])
@given(cases, st.lists(st.sampled_from(PORTS), min_size=2, max_size=2, unique=True))
@pytest.mark.slow
def test_packets_and_rulings_follow_the_specification(case, ports) -> None:
    tier = new_resource("Tier", "custom", {key: case[key] for key in ("order", "defaultAction")})
    written = resources(case)
    world().install([tier, *written, *map(network_policy, case["namespaced"])])
    group = "crd.projectcalico.org"
    objects = {f"Tier.{group}": [tier], f"GlobalNetworkPolicy.{group}": written}
    for packet in ((*e, p, port) for e in ENDS for p in ("TCP", "UDP") for port in ports):
        directions = ("egress",) if packet[1] == "host" else WORDS
        expected = [allows(case, each, packet) for each in directions]
        assert world().passes(*packet) is all(expected), packet
        assert [is_ruled_open(case, objects, e, packet) for e in directions] == expected, packet
