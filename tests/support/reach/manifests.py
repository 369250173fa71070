"""Builds manifests for the tests of ``podwire reach``, also random ones."""

from __future__ import annotations

import random
from typing import Any

from tests.support import builders

Object = dict[str, Any]
DNS = {
    "to": [{"namespaceSelector": {}, "podSelector": {"matchLabels": {"k8s-app": "kube-dns"}}}],
    "ports": [{"port": 53, "protocol": "UDP"}],
}


def obj(api_version: str, kind: str, name: str, namespace: str = "", **fields: Any) -> Object:
    metadata = {"name": name} | ({"namespace": namespace} if namespace else {})
    metadata |= {"labels": fields.pop("labels")} if "labels" in fields else {}
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields}


def deployment(
    name: str,
    *ports: int | Object,
    namespace: str = "shop",
    labels: Object | None = None,
    replicas: int = 1,
    **pod: Any,
) -> Object:
    declared = [each if isinstance(each, dict) else {"containerPort": each} for each in ports]
    container = {"name": "main", "image": f"registry.example/{name}:1", "ports": declared}
    labels = {"app": name, **(labels or {})}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container], **pod}}
    spec = {"replicas": replicas, "selector": {"matchLabels": {"app": name}}, "template": template}
    return obj("apps/v1", "Deployment", name, namespace, spec=spec)


def service(name: str, port: int | Object, target: int | str = 0, **spec: Any) -> Object:
    own = port if isinstance(port, dict) else {"port": port, "targetPort": target or port}
    return builders.service(name, **{"namespace": "shop", "ports": [own]} | spec)


def apps(*names: str) -> list[Object]:
    return [{"podSelector": {"matchLabels": {"app": each}}} for each in names]


def policy(name: str, app: str, namespace: str = "shop", **rules: list[Object]) -> Object:
    """Return a policy for the pods of ``app`` ("": all), with ``ingress`` or ``egress`` rules."""
    selector = {"matchLabels": {"app": app}} if app else {}
    spec = {
        "podSelector": selector,
        "policyTypes": sorted(map(str.title, rules), reverse=True),
        **rules,
    }
    return obj("networking.k8s.io/v1", "NetworkPolicy", name, namespace, spec=spec)


def node(name: str, address: str, zone: str = "") -> Object:
    labels = {"kubernetes.io/hostname": name} | (
        {"topology.kubernetes.io/zone": zone} if zone else {}
    )
    status = {"addresses": [{"type": "InternalIP", "address": address}]}
    return obj("v1", "Node", name, labels=labels, status=status)


def chain(count: int) -> list[Object]:
    """Return workloads with Services and policies, each of which may call the next three."""
    names, found = [f"app-{each}" for each in range(count)], []
    for at, name in enumerate(names):
        port = 8000 + at % 50
        callers, callees = names[max(at - 3, 0) : at] or names[-1:], names[at + 1 : at + 4]
        ingress = [{"from": apps(*callers), "ports": [{"port": port}]}]
        egress = [DNS, {"to": apps(*callees or names[:1])}]
        found += deployment(name, port), service(name, 80, port)
        found.append(policy(name, name, ingress=ingress, egress=egress))
    return found


NAMESPACES = ("red", "green", "blue")
PORTS = (53, 80, 81, 443, 5432, 8080)
# Outside of every range that a cluster uses by default.
BLOCKS = {"198.51.100.0/24": "198.51.100.128/25", "203.0.0.0/16": "203.0.113.0/24"}


def random_set(seed: int, *, blocks: dict[str, str] = BLOCKS) -> list[Object]:
    """Return six workloads in three namespaces, and up to six policies with all kinds of rules."""
    rng = random.Random(seed)

    def labels() -> Object:
        return {key: rng.choice("ab") for key in ("tier", "team") if rng.random() < 0.7}

    def selector(operators: tuple[str, ...] = ("In", "NotIn", "Exists", "DoesNotExist")) -> Object:
        key, operator = rng.choice(("tier", "team")), rng.choice(operators)
        values = {"values": rng.sample("abc", 2)} if "In" in operator else {}
        expression = {"matchExpressions": [{"key": key, "operator": operator, **values}]}
        return rng.choice(({}, {"matchLabels": {key: rng.choice("ab")}}, expression))

    def peer() -> Object:
        if rng.random() < 0.25:
            cidr = rng.choice([*blocks])
            return {"ipBlock": {"cidr": cidr} | rng.choice(({}, {"except": [blocks[cidr]]}))}
        if rng.random() < 0.6:
            return {rng.choice(("podSelector", "namespaceSelector")): selector()}
        # The analyzer applies a pod's Exists and DoesNotExist only in the policy's own namespace.
        return {"podSelector": selector(("In", "NotIn")), "namespaceSelector": selector()}

    def port(*, may_be_named: bool) -> Object:
        number, protocol = rng.choice(PORTS), {"protocol": rng.choice(("TCP", "TCP", "UDP"))}
        forms = [{"port": number}] * 2 + [
            {"port": number, "endPort": number + rng.choice((1, 400))},
            {},
        ]
        return protocol | rng.choice(forms + [{"port": "web", "protocol": "TCP"}] * may_be_named)

    def rule(word: str) -> Object:
        peers = [peer() for _ in range(rng.choice((0, 1, 1, 2, 3)))]
        # A name means nothing for an address outside the cluster.
        may_be_named = word == "from" or (bool(peers) and all("ipBlock" not in e for e in peers))
        ports = [port(may_be_named=may_be_named) for _ in range(rng.randint(0, 3))]
        return {key: value for key, value in {word: peers, "ports": ports}.items() if value}

    found = [obj("v1", "Namespace", each, labels=labels()) for each in NAMESPACES]
    for at in range(6):
        named = {"name": "web", "containerPort": rng.choice(PORTS)}
        found.append(
            deployment(f"app-{at}", named, namespace=rng.choice(NAMESPACES), labels=labels())
        )
    for at in range(rng.randint(1, 6)):
        words = dict(rng.sample((("ingress", "from"), ("egress", "to")), rng.randint(1, 2)))
        rules = {key: [rule(word) for _ in range(rng.randint(0, 2))] for key, word in words.items()}
        found.append(policy(f"policy-{at}", "", rng.choice(NAMESPACES), **rules))
        found[-1]["spec"]["podSelector"] = selector()
    return found
