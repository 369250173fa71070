"""Random edits of NetworkPolicies, and a model of their effect that shares no code with Podwire."""

from __future__ import annotations

import copy
import itertools
import random
from ipaddress import ip_address, ip_network
from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.apps.reach.inputs.model import Document, Inputs
from tests.support.reach.manifests import deployment, obj, policy

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

Object = dict[str, Any]
NAME = "kubernetes.io/metadata.name"
POD_LABELS = {"app": "ab", "tier": "xy"}
NAMESPACE_LABELS = {"team": "pq", NAME: ("red", "green", "edge")}
# The input defines red, has pods in green, and has at most policies in blue.
KNOWN = {"red": {"team": "p"}, "green": {}, "blue": {}}
PORTS = (79, 80, 81, 82, 500)
OUTSIDE = ("198.51.100.1", "198.51.100.200", "100.1.2.3")


class ModelPod(NamedTuple):
    """``web`` is the number of its named port; no policy applies to a pod that ``is_exempt``."""

    namespace: dict[str, str]
    labels: dict[str, str]
    web: int | None
    is_exempt: bool = False


def inputs_of(objects: Sequence[Object]) -> Inputs:
    """Return valid objects as the reader would, without its cost."""
    return Inputs(tuple(Document(each, "test") for each in objects), (), (), {})


def _selector(rng: random.Random, vocabulary: dict[str, Any]) -> Object:
    selector: Object = {}
    for key, values in vocabulary.items():
        form = rng.choice(("", "", "", "=", "=", "=", "In", "NotIn", "Exists", "DoesNotExist"))
        if form == "=":
            selector.setdefault("matchLabels", {})[key] = rng.choice(values)
        elif form:
            term = {"key": key, "operator": form}
            chosen = {"values": rng.sample(values, rng.randint(1, 2))} if "In" in form else {}
            selector.setdefault("matchExpressions", []).append(term | chosen)
    return selector


def _peer(rng: random.Random) -> Object:
    if rng.random() < 0.1:
        excepted = rng.choice(({}, {"except": ["198.51.100.128/25"]}))
        return {"ipBlock": {"cidr": "198.51.100.0/24", **excepted}}
    pods = {"podSelector": _selector(rng, POD_LABELS)}
    namespaces = {"namespaceSelector": _selector(rng, NAMESPACE_LABELS)}
    return rng.choice((pods, namespaces, pods | namespaces))


def _ports(rng: random.Random) -> list[Object]:
    forms: list[Object] = [{"port": 80}, {"port": 81}, {"port": "web"}, {"port": 80, "endPort": 82}]
    return rng.sample(forms, rng.randint(0, 2))


def _rule(rng: random.Random, direction: str) -> Object:
    peers = [_peer(rng) for _ in range(rng.choice((0, 1, 1, 1, 2, 2)))]
    return {"from" if direction == "ingress" else "to": peers, "ports": _ports(rng)}


def _policy(rng: random.Random, name: str) -> Object:
    rules = {}
    for direction in rng.sample(("ingress", "egress"), rng.randint(1, 2)):
        rules[direction] = [_rule(rng, direction) for _ in range(rng.randint(0, 2))]
    result = policy(name, "", rng.choice(("red", "red", "red", "green", "blue")), **rules)
    result["spec"]["podSelector"] = _selector(rng, POD_LABELS)
    return result


def _edit_selector(rng: random.Random, selector: Object, vocabulary: dict[str, Any]) -> None:
    """Widen, narrow or replace a selector."""
    action = rng.choice(("widen", "narrow", "replace"))
    if action == "replace":
        selector.clear()
        selector.update(_selector(rng, vocabulary))
    elif action == "narrow":
        key = rng.choice([*vocabulary])
        selector.setdefault("matchLabels", {})[key] = rng.choice(vocabulary[key])
    elif selector.get("matchLabels"):
        selector["matchLabels"].popitem()
    elif selector.get("matchExpressions"):
        selector["matchExpressions"].pop()


def _edit(rng: random.Random, policies: list[Object]) -> None:
    edited = rng.choice(policies)
    direction = rng.choice(edited["spec"]["policyTypes"]).lower()
    rules = edited["spec"][direction]
    action = rng.choice(("add", "delete", "subject", "rule", "no rule", "ports", *["peer"] * 5))
    if action == "add":
        policies.append(_policy(rng, f"added-{len(policies)}"))
    elif action == "delete":
        policies.remove(edited)
    elif action == "subject":
        _edit_selector(rng, edited["spec"]["podSelector"], POD_LABELS)
    elif action == "rule" or not rules:
        rules.append(_rule(rng, direction))
    elif action == "no rule":
        rules.pop()
    elif action == "ports":
        rng.choice(rules)["ports"] = _ports(rng)
    else:
        peers = rng.choice(rules)["from" if direction == "ingress" else "to"]
        peer = rng.choice(peers) if peers else {"ipBlock": {}}
        if "ipBlock" in peer:
            peers[:] = [_peer(rng)]
        else:
            field = rng.choice([*peer])
            vocabulary = POD_LABELS if field == "podSelector" else NAMESPACE_LABELS
            _edit_selector(rng, peer[field], vocabulary)


class Edit(NamedTuple):
    """The objects of two inputs that differ only in their policies."""

    common: list[Object]
    pods: list[ModelPod]
    before: list[Object]
    after: list[Object]


def random_edit(seed: int) -> Edit:
    """Return two workloads, up to four policies, and the same policies after one edit."""
    rng = random.Random(seed)
    common, pods = [obj("v1", "Namespace", "red", labels=KNOWN["red"])], []
    for namespace in ("red", "green"):
        labels = {key: rng.choice(values) for key, values in POD_LABELS.items()}
        web = rng.choice((80, 81))
        port = {"name": "web", "containerPort": web}
        common.append(deployment(labels["app"], port, namespace=namespace, labels=labels))
        pods.append(ModelPod(KNOWN[namespace] | {NAME: namespace}, labels, web))
    before = [_policy(rng, f"policy-{number}") for number in range(rng.randint(1, 3))]
    if rng.random() < 0.3:
        before.append(policy("deny", "", "red", ingress=[], egress=[]))
    after = copy.deepcopy(before)
    _edit(rng, after)
    return Edit(common, pods, before, after)


def _label_sets(vocabulary: dict[str, Any]) -> Iterator[dict[str, str]]:
    for values in itertools.product(*([None, "z", *each] for each in vocabulary.values())):
        yield {key: value for key, value in zip(vocabulary, values, strict=True) if value}


def every_pod(web: int | None) -> list[ModelPod]:
    """Return a pod for each combination of labels and namespace, with this named port."""
    namespaces = [labels | {NAME: name} for name, labels in KNOWN.items()]
    for name in ("edge", "unnamed"):
        namespaces += [labels | {NAME: name} for labels in _label_sets({"team": "pq"})]
    combinations = itertools.product(namespaces, _label_sets(POD_LABELS), (web,))
    return [ModelPod(*combination) for combination in combinations]


def _matches(selector: Object, labels: dict[str, str]) -> bool:
    for term in selector.get("matchExpressions", ()):
        has = (
            labels.get(term["key"]) in term["values"] if "values" in term else term["key"] in labels
        )
        if has != (term["operator"] in ("In", "Exists")):
            return False
    return bool(selector.get("matchLabels", {}).items() <= labels.items())


def _admits(peer: Object, own_namespace: str, end: ModelPod | str) -> bool:
    if isinstance(end, str):
        block = peer.get("ipBlock")
        ranges = [block["cidr"], *block.get("except", ())] if block else []
        inside = [ip_address(end) in ip_network(cidr) for cidr in ranges]
        return any(inside[:1]) and not any(inside[1:])
    namespaces = peer.get("namespaceSelector", {"matchLabels": {NAME: own_namespace}})
    if "ipBlock" in peer or not _matches(namespaces, end.namespace):
        return False
    return _matches(peer.get("podSelector", {}), end.labels)


def _has_port(ports: Sequence[Object], number: int, web: int | None) -> bool:
    for port in ports:
        first = web if port["port"] == "web" else port["port"]
        if first and first <= number <= (port.get("endPort") or first):
            return True
    return not ports


# For each port, the ends that an end's own policies allow, as one bit for each.
_Allowed = dict[int, int]


def _allowed(
    policies: Sequence[Object], ends: Sequence[ModelPod | str], direction: str, ports: Sequence[int]
) -> dict[int, _Allowed]:
    """Return what each isolated end allows in one direction, by the index of that end."""
    webs = [None if isinstance(end, str) else end.web for end in ends]
    with_web = {web: sum(1 << at for at, own in enumerate(webs) if own == web) for web in set(webs)}
    isolated: dict[int, _Allowed] = {}
    for each in policies:
        spec, namespace = each["spec"], each["metadata"]["namespace"]
        if direction not in spec:
            continue
        subjects = []
        for at, end in enumerate(ends):
            if _admits({"podSelector": spec["podSelector"]}, namespace, end):
                assert isinstance(end, ModelPod)
                if not end.is_exempt:
                    subjects.append(at)
                    isolated.setdefault(at, dict.fromkeys(ports, 0))
        for rule in spec[direction] if subjects else ():
            peers, admitted = rule.get("from") or rule.get("to"), 0
            for at, end in enumerate(ends):
                if not peers or any(_admits(peer, namespace, end) for peer in peers):
                    admitted |= 1 << at
            for number, web in itertools.product(ports, with_web):
                if not _has_port(rule["ports"], number, web):
                    continue
                for at in subjects:
                    if direction == "egress":
                        isolated[at][number] |= admitted & with_web[web]
                    elif webs[at] == web:
                        isolated[at][number] |= admitted
    return isolated


def changed_pairs(edit: Edit, pods: Sequence[ModelPod]) -> Iterator[tuple[int, int]]:
    """Yield the indexes of each source and target whose connection an edit changes.

    The addresses of OUTSIDE follow the pods.  A pair can be yielded more than once.
    """
    ends: list[ModelPod | str] = [*pods, *OUTSIDE]
    ports = sorted({*PORTS, *(pod.web for pod in pods if pod.web)})
    everything = dict.fromkeys(ports, (1 << len(ends)) - 1)
    sides = edit.before, edit.after
    egress = [_allowed(policies, ends, "egress", ports) for policies in sides]
    ingress = [_allowed(policies, ends, "ingress", ports) for policies in sides]

    def is_open(side: int, source: int, target: int, port: int) -> bool:
        leaves = egress[side].get(source, everything)[port] >> target & 1
        return bool(leaves and ingress[side].get(target, everything)[port] >> source & 1)

    for old, new in (egress, ingress):
        for own, port in itertools.product(sorted({*old, *new}), ports):
            different = old.get(own, everything)[port] ^ new.get(own, everything)[port]
            for other in range(different.bit_length()):
                if other == own or not different >> other & 1:
                    continue
                source, target = (own, other) if old is egress[0] else (other, own)
                if is_open(0, source, target, port) != is_open(1, source, target, port):
                    yield source, target
