"""The command that admits one denied flow, and no other."""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Final

from podwire.agents.networkpolicy.core.model import Policy
from podwire.agents.networkpolicy.core.rulings import DNS_PORT
from podwire.emulator.base.commands import Command
from podwire.emulator.diagnosis.core.families import host_prefix
from podwire.emulator.diagnosis.core.objects import patch
from podwire.emulator.diagnosis.core.selectors import pod_labels, selected
from podwire.emulator.diagnosis.core.services.addresses import node_at
from podwire.emulator.kube.apimachinery.objects import dig, items

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.networkpolicy.core.flows import End, Flow, Ruling
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object

# These labels change with each rollout.
_GENERATED: Final = ("pod-template-hash", "controller-revision-hash", "pod-template-generation")
_MAX_NAME_CHARACTERS: Final = 200


def _stable_labels(pod: Object) -> Object:
    return {key: value for key, value in pod_labels(pod).items() if key not in _GENERATED}


def _selector(end: End, evidence: Evidence) -> Object | None:
    """Return a selector for only a pod and its replicas; None if its labels are not specific."""
    labels = _stable_labels(dict(end.pod or {}))
    pods = selected("Pod", end.namespace, {"matchLabels": labels}, evidence)
    is_specific = labels and all(_stable_labels(each) == labels for each in pods)
    return {"matchLabels": labels} if is_specific else None


def admit(
    flows: Sequence[Flow], closest: Ruling, service: Object | None, evidence: Evidence, to_all: bool
) -> str:
    """Return the command that admits flows of one pod, or "".

    The first one stands for all pods of its ``service``, and with ``to_all`` for all clients.
    """
    first = flows[0]
    client, server = _selector(first.source, evidence), _selector(first.destination, evidence)
    if first.destination.pod and (labels := dig(service, "spec", "selector")):
        # A new policy would isolate those of the Service's pods that none selects yet.
        pods = selected("Pod", first.destination.namespace, {"matchLabels": labels}, evidence)
        is_uniform = len({frozenset(_stable_labels(each).items()) for each in pods}) == 1
        server = {"matchLabels": labels} if is_uniform or first.direction == "egress" else server
    own, other = (server, client) if first.direction == "ingress" else (client, server)
    rules = [_rule(first, other, evidence, to_all)]
    rules += (_rule(each, _selector(each.peer, evidence), evidence) for each in flows[1:])
    return _with_rules(first, own, rules, closest, evidence) if own and all(rules) else ""


def _rule(flow: Flow, pods: Object | None, evidence: Evidence, to_all: bool = False) -> Object:
    """Return the rule for a flow, whose peer has the selector ``pods``; empty if there is none."""
    port, peer, is_ingress = flow.destination.port, flow.peer, flow.direction == "ingress"
    protocols = ("UDP", "TCP") if port == DNS_PORT else (flow.protocol.upper(),)
    rule: Object = {"ports": [{"protocol": each, "port": port} for each in protocols]}
    if to_all:
        return rule
    # Other clients can have the same labels, or be masqueraded to the address of a node.
    if not port or (peer.pod and not pods) or (is_ingress and node_at(peer.ip, evidence)):
        return {}
    entry: Object = {"podSelector": pods} if pods else {"ipBlock": {"cidr": host_prefix(peer.ip)}}
    if pods and peer.namespace != flow.own.namespace:
        entry["namespaceSelector"] = {
            "matchLabels": {"kubernetes.io/metadata.name": peer.namespace}
        }
    return {flow.preposition: [entry], **rule}


def _with_rules(
    flow: Flow, own: Object, rules: list[Object], closest: Ruling, evidence: Evidence
) -> str:
    """Add rules to the closest policy, or create one if that is also for other pods."""
    direction, namespace = flow.direction, flow.own.namespace
    spec = {"podSelector": own, "policyTypes": [direction.capitalize()], direction: rules}
    ends = re.sub("[^a-z0-9]+", "-", f"allow-{flow.source.name}-to-{flow.destination.name}")
    name = f"{ends[:_MAX_NAME_CHARACTERS]}-{flow.destination.port}-{flow.protocol}-{direction}"
    new = {"metadata": {"name": name, "namespace": namespace}, "spec": spec}
    policy = evidence.get(closest.kind, closest.name, closest.namespace)
    selector = dig(policy, "spec", "podSelector")
    pods = map(pod_labels, selected("Pod", namespace, selector, evidence))
    if not (policy and selector and all(Policy(new).selects(namespace, each) for each in pods)):
        new = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", **new}
        return f"{Command('echo', (json.dumps(new, separators=(',', ':')),))} | kubectl create -f -"
    if not items(policy, "spec", direction):
        return patch(policy, "networkpolicy", ("spec", direction), rules)
    return " && ".join(patch(policy, "networkpolicy", ("spec", direction, "-"), e) for e in rules)
