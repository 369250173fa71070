"""The command that admits one denied flow, and no other."""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.commands import Command
from podwire.emulator.diagnosis.core.families import host_prefix
from podwire.emulator.diagnosis.core.objects import patch
from podwire.emulator.diagnosis.core.policies.rules import DNS_PORT, is_cluster_dns, selects
from podwire.emulator.diagnosis.core.selectors import pod_labels, selected
from podwire.emulator.diagnosis.core.services.addresses import node_at
from podwire.emulator.kube.apimachinery.objects import dig, items

if TYPE_CHECKING:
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


def admit(flow: Flow, closest: Ruling, service: Object | None, evidence: Evidence) -> str:
    """Return the command that admits a flow, also to the other pods of its ``service``; or ""."""
    client, server = _selector(flow.source, evidence), _selector(flow.destination, evidence)
    if service and service["spec"].get("selector") and flow.destination.pod:
        server = {"matchLabels": service["spec"]["selector"]}
    own, other = (server, client) if flow.direction == "ingress" else (client, server)
    port, peer = flow.destination.port, flow.peer
    protocols = ("UDP", "TCP") if port == DNS_PORT else (flow.protocol.upper(),)
    rule: Object = {"ports": [{"protocol": each, "port": port} for each in protocols]}
    if flow.direction == "ingress" and port == DNS_PORT and is_cluster_dns(flow.own):
        pass  # it serves every client
    elif other:
        space = {"matchLabels": {"kubernetes.io/metadata.name": peer.namespace}}
        where = {} if peer.namespace == flow.own.namespace else {"namespaceSelector": space}
        rule[flow.preposition] = [{"podSelector": other, **where}]
    elif peer.pod or (flow.direction == "ingress" and node_at(peer.ip, evidence)):
        return ""  # other clients have the same labels, or are masqueraded to this address
    else:
        rule[flow.preposition] = [{"ipBlock": {"cidr": host_prefix(peer.ip)}}]
    return _with_rule(flow, own, rule, closest, evidence) if own and port else ""


def _with_rule(flow: Flow, own: Object, rule: Object, closest: Ruling, evidence: Evidence) -> str:
    """Add a rule to the closest policy, or create one if that is also for other pods."""
    direction, namespace = flow.direction, flow.own.namespace
    spec = {"podSelector": own, "policyTypes": [direction.capitalize()], direction: [rule]}
    ends = re.sub("[^a-z0-9]+", "-", f"allow-{flow.source.name}-to-{flow.destination.name}")
    name = f"{ends[:_MAX_NAME_CHARACTERS]}-{flow.destination.port}-{flow.protocol}-{direction}"
    new = {"metadata": {"name": name, "namespace": namespace}, "spec": spec}
    policy = evidence.get(closest.kind, closest.name, closest.namespace)
    selector = dig(policy, "spec", "podSelector")
    pods = selected("Pod", namespace, selector, evidence)
    if policy and selector and all(selects(new, each) for each in pods):
        if items(policy, "spec", direction):
            return patch(policy, "networkpolicy", ("spec", direction, "-"), rule)
        return patch(policy, "networkpolicy", ("spec", direction), [rule])
    new = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", **new}
    return f"{Command('echo', (json.dumps(new, separators=(',', ':')),))} | kubectl create -f -"
