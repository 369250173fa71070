"""Writes the command that admits a denied flow, and no other traffic.

A rule cannot name a single pod, and pods are replaced anyway.  The command therefore selects the
replicas of the client and of the server by their labels.  It adds the rule to the policy that came
closest, if that policy is only for these pods, and otherwise creates a policy.

There is no command if it would open more than intended, for example because other pods have the
client's labels too.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.agents.networkpolicy.core.flows import End
from podwire.agents.networkpolicy.core.model import Policy
from podwire.agents.networkpolicy.core.rulings import DNS_PORT
from podwire.diagnosis.core.journal.undoing import creation
from podwire.diagnosis.core.model.families import host_prefix
from podwire.diagnosis.core.policies.evaluation import policies_of
from podwire.diagnosis.core.services.addresses import node_at
from podwire.diagnosis.core.views.objects import patch
from podwire.diagnosis.core.views.selectors import pod_labels, selected
from podwire.emulator.kube.apimachinery.objects import dig, items

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.networkpolicy.core.flows import Flow, Ruling
    from podwire.diagnosis.core.model.evidence import Evidence, Object

# These labels change with each rollout.
_GENERATED: Final = ("pod-template-hash", "controller-revision-hash", "pod-template-generation")
# The API server gives each Namespace this label, with its name as the value.
_NAMESPACE_LABEL: Final = "kubernetes.io/metadata.name"
# A policy's name has at most 253 characters; this leaves room for the port and the direction.
_MAX_NAME_CHARACTERS: Final = 200


def admit(
    flows: Sequence[Flow],
    closest: Ruling,
    service: Object | None,
    evidence: Evidence,
    *,
    from_anywhere: bool,
    for_all_its_pods: bool = False,
) -> str:
    """Return the command that admits flows of one pod in one direction, or "" if none is safe.

    The first flow is admitted to all pods of its ``service``, and with ``from_anywhere`` for all
    clients.  ``closest`` is the ruling of the policy that should get the rules.  With
    ``for_all_its_pods``, it gets them even if it selects other pods too.
    """
    flow, *other_flows = flows
    client_selector = _replica_selector(flow.source, evidence)
    server_selector = _server_selector(flow, service, evidence)
    if flow.direction == "ingress":
        own_selector, peer_selector = server_selector, client_selector
    else:
        own_selector, peer_selector = client_selector, server_selector

    if from_anywhere:
        rules = [{"ports": _ports(flow)}]
    else:
        rules = [_rule(flow, peer_selector, evidence)]
    for other in other_flows:
        rules.append(_rule(other, _replica_selector(other.peer, evidence), evidence))
    existing = evidence.get(closest.kind, closest.name, closest.namespace)
    if existing and for_all_its_pods and all(rules):
        return _add_rules(existing, flow.direction, rules)
    if not own_selector or not all(rules):
        return ""

    new_policy = _new_policy(flow, own_selector, rules)
    if existing and _selects_no_other_pods(existing, new_policy, evidence):
        return _add_rules(existing, flow.direction, rules)
    return creation(new_policy)


def stable_labels(pod: Object) -> Object:
    """Return the labels that a pod shares with its replicas, also after a rollout."""
    return {key: value for key, value in pod_labels(pod).items() if key not in _GENERATED}


def _replica_selector(end: End, evidence: Evidence) -> Object | None:
    """Return a selector for only a pod and its replicas; None if its labels are not specific."""
    labels = stable_labels(dict(end.pod or {}))
    if not labels:
        return None
    selector = {"matchLabels": labels}
    for pod in selected("Pod", end.namespace, selector, evidence):
        if stable_labels(pod) != labels:
            return None
    return selector


def _server_selector(flow: Flow, service: Object | None, evidence: Evidence) -> Object | None:
    """Return a selector for all pods of a flow's Service, or else for the server's replicas."""
    server = flow.destination
    service_labels = dig(service, "spec", "selector")
    if not server.pod or not service_labels:
        return _replica_selector(server, evidence)
    selector = {"matchLabels": service_labels}
    if flow.direction == "egress":
        return selector
    # If the Service has different pods, a new policy could isolate some that none selects yet.
    pods = list(selected("Pod", server.namespace, selector, evidence))
    label_sets = {frozenset(stable_labels(pod).items()) for pod in pods}
    if len(label_sets) == 1 or all(_is_isolated(pod, evidence) for pod in pods):
        return selector
    return _replica_selector(server, evidence)


def _is_isolated(pod: Object, evidence: Evidence) -> bool:
    return bool(policies_of(End(name="", ip="", pod=pod), "ingress", evidence))


def _ports(flow: Flow) -> list[Object]:
    """Return the ``ports`` of a rule for a flow; DNS gets both of its protocols."""
    port = flow.destination.port
    protocols = ("UDP", "TCP") if port == DNS_PORT else (flow.protocol.upper(),)
    return [{"protocol": protocol, "port": port} for protocol in protocols]


def _rule(flow: Flow, peer_selector: Object | None, evidence: Evidence) -> Object:
    """Return the rule that admits only a flow's peer to its port; it is empty if none does."""
    peer = flow.peer
    if not flow.destination.port:
        # Only a rule for all ports would admit a ping.
        return {}
    if flow.direction == "ingress" and node_at(peer.ip, evidence):
        # Other clients can be masqueraded to the address of a node.
        return {}

    entry: Object
    if peer_selector:
        entry = {"podSelector": peer_selector}
        if peer.namespace != flow.own.namespace:
            entry["namespaceSelector"] = {"matchLabels": {_NAMESPACE_LABEL: peer.namespace}}
    elif peer.pod:
        # Its labels do not identify the pod, and its address will change.
        return {}
    else:
        entry = {"ipBlock": {"cidr": host_prefix(peer.ip)}}
    return {flow.preposition: [entry], "ports": _ports(flow)}


def _new_policy(flow: Flow, pod_selector: Object, rules: list[Object]) -> Object:
    """Return a NetworkPolicy with a name such as ``allow-client-to-web-80-tcp-ingress``."""
    ends = re.sub("[^a-z0-9]+", "-", f"allow-{flow.source.name}-to-{flow.destination.name}")
    name = f"{ends[:_MAX_NAME_CHARACTERS]}-{flow.destination.port}-{flow.protocol}-{flow.direction}"
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": name, "namespace": flow.own.namespace},
        "spec": {
            "podSelector": pod_selector,
            "policyTypes": [flow.direction.capitalize()],
            flow.direction: rules,
        },
    }


def _selects_no_other_pods(existing: Object, new_policy: Object, evidence: Evidence) -> bool:
    """Return whether an existing policy is only for pods that the new policy would select too."""
    selector = dig(existing, "spec", "podSelector")
    if not selector:
        # It also selects all future pods of the namespace.
        return False
    new = Policy(new_policy)
    pods = selected("Pod", new.namespace, selector, evidence)
    return all(new.selects(new.namespace, pod_labels(pod)) for pod in pods)


def _add_rules(policy: Object, direction: str, rules: list[Object]) -> str:
    """Return the command that adds rules to a policy."""
    if not items(policy, "spec", direction):
        return patch(policy, "networkpolicy", ("spec", direction), rules)
    end_of_list = ("spec", direction, "-")
    return " && ".join(patch(policy, "networkpolicy", end_of_list, rule) for rule in rules)
