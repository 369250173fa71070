"""Builders for the direct tests of the diagnosis of network policies."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from tests.support.diagnosis import evidence as build
from tests.support.diagnosis.services import POD_CLIENT, header, probe, rule, step

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.attempt import Exchange
    from tests.support.diagnosis.evidence import Fields

# The keywords of ``cluster_with`` for a network that enforces policies.
WEAVE: Fields = {"network": "weave", "node_state": {"enforces_policies": True}}
CALICO: Fields = WEAVE | {"network": "calico"}
# By network and direction, a rule that drops the packets which no policy allows.
_DROP_RULES = {
    ("weave", "ingress"): "-A FORWARD -o weave -j DROP",
    ("weave", "egress"): "-A WEAVE-NPC-EGRESS -j DROP",
    ("calico", "ingress"): "filter cali-pi-_policy",
    ("calico", "egress"): "filter cali-po-_policy",
}


def policy(
    name: str = "guard", app: str = "web", *, namespace: str = "default", **spec: Any
) -> Fields:
    """Return a NetworkPolicy for the pods with ``app=APP``, or for all pods if that is "".

    It isolates them in the directions whose rules are given, by default only for ingress.
    """
    types = [key.capitalize() for key in ("ingress", "egress") if key in spec] or ["Ingress"]
    selector = {"matchLabels": {"app": app}} if app else {}
    spec = {"podSelector": selector, "policyTypes": types, **spec}
    return build.api_object("NetworkPolicy", name, namespace, spec=spec)


def pods(**labels: str) -> Fields:
    """Return the peer of a rule that selects pods of the policy's namespace."""
    return {"podSelector": {"matchLabels": labels}}


def block(cidr: str) -> Fields:
    return {"ipBlock": {"cidr": cidr}}


def calico_policy(name: str, *ingress: Fields, namespace: str = "", **spec: Any) -> Fields:
    """Return a policy of Calico for the pods with ``app=web``; it is global without a namespace."""
    kind = "NetworkPolicy" if namespace else "GlobalNetworkPolicy"
    spec = {"selector": "app == 'web'", "types": ["Ingress"], "ingress": [*ingress], **spec}
    return build.api_object(f"{kind}.crd.projectcalico.org", name, namespace, spec=spec)


def calico_tier(name: str, order: int) -> Fields:
    return build.api_object("Tier.crd.projectcalico.org", name, "", spec={"order": order})


def dropped(
    direction: str = "ingress",
    *earlier_steps: Fields,
    source: str = POD_CLIENT.ip,
    to: tuple[str, int] = ("10.244.1.1", 80),
    sent_to: tuple[str, int] | None = None,
    network: str = "weave",
    **fields: Any,
) -> Exchange:
    """Return a probe that the rules of policies dropped on node-1.

    ``source`` and ``to`` are its addresses at that point, and ``sent_to`` its target before NAT.
    """
    detail = _DROP_RULES[network, direction]
    drop = step("drop", "node-1", detail=detail, header=header(source, *to), rule=rule())
    return probe(*sent_to or to, "timeout", *earlier_steps, drop, to=to, **fields)
