"""Evaluates the policies in the evidence for one flow.

A ``Flow`` is the first packet of a connection, either as it leaves its source (egress) or as it
reaches its destination (ingress).  Its ``own`` end is the pod whose policies decide.  Each of these
policies gives a ``Ruling``: the action of its first matching rule, or else the conditions that its
closest rule misses.  ``agents/networkpolicy/core`` defines these types and evaluates one policy.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents import networks
from podwire.agents.networkpolicy.core.flows import End
from podwire.agents.networkpolicy.core.model import Policy
from podwire.agents.networkpolicy.core.rulings import DNS_PORT, ruling_of
from podwire.agents.networkpolicy.core.verdicts import decisive, first_match
from podwire.diagnosis.core.views.objects import label
from podwire.diagnosis.core.views.selectors import keys_of, narrowest_keys
from podwire.emulator.kube.apimachinery.objects import dig, namespace_of

if TYPE_CHECKING:
    from podwire.agents.networkpolicy.core.flows import Flow, Ruling
    from podwire.diagnosis.core.model.evidence import Entries, Evidence


def end_at(ip: str, port: int, evidence: Evidence) -> End:
    """Return an address as the end of a flow, with the pod or the machine that has it."""
    if pod := evidence.pods_by_address.get(ip):
        namespace = evidence.get("Namespace", namespace_of(pod))
        namespace_labels = dig(namespace, "metadata", "labels") or {}
        return End(label(pod), ip, port, pod=pod, namespace_labels=namespace_labels)
    if owner := evidence.owners.get(ip):
        return End(owner.node, ip, port)
    return End(name=ip, ip=ip, port=port)


def traffic_of(flow: Flow) -> str:
    """Return a text such as ``TCP port 80 from client to web``."""
    packets = "DNS queries" if flow.destination.port == DNS_PORT else flow.port_text
    return f"{packets} from {flow.source.name} to {flow.destination.name}"


def _index_policies(evidence: Evidence) -> Entries:
    """Index each NetworkPolicy by a label that all of its pods have; see ``selectors``."""
    for obj in evidence.all("NetworkPolicy"):
        pod_selector = dict(Policy(obj).pods.written)
        for key in narrowest_keys("Pod", namespace_of(obj), pod_selector, evidence):
            yield key, obj


def policies_of(end: End, direction: str, evidence: Evidence) -> list[Policy]:
    """Return the NetworkPolicies that isolate a pod in a direction."""
    policies = []
    for key in keys_of("Pod", end.namespace, dict(end.labels)):
        for policy in map(Policy, evidence.find(_index_policies, key)):
            if direction in policy.directions and policy.selects(end.namespace, end.labels):
                policies.append(policy)
    return policies


def rulings(flow: Flow, evidence: Evidence) -> list[Ruling]:
    """Return the rulings of the tier that decides about a flow, in the order of evaluation.

    The list is empty if no policy selects the flow's pod.
    """
    policies = policies_of(flow.own, flow.direction, evidence)
    all_rulings = [ruling_of(policy, flow) for policy in policies]
    if evidence.network:
        # The pod network may have its own kinds of policies.
        all_rulings += networks.find(evidence.network).policy_rulings(flow, evidence.objects)
    return decisive(all_rulings)


def is_allowed(flow: Flow, evidence: Evidence) -> bool:
    """Return whether the policies let a flow pass: none isolates its pod, or a rule allows it."""
    tier_rulings = rulings(flow, evidence)
    if not tier_rulings:
        return True
    match = first_match(tier_rulings)
    return match is not None and match.action == "allow"
