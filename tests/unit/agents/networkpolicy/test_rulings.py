"""What one NetworkPolicy decides about a flow, and which of its rules comes closest."""

from __future__ import annotations

import random
import re
from ipaddress import ip_address, ip_network
from typing import Any

import pytest

from podwire.agents.networkpolicy.core.flows import End, Flow, Ruling
from podwire.agents.networkpolicy.core.model import Block, Pods, Policy, Port, Rule
from podwire.agents.networkpolicy.core.rulings import is_near_miss, relevant_labels, ruling_of
from podwire.agents.networkpolicy.core.verdicts import MAX_PEERS, shortfall
from tests.support.networks.policy_flows import expression, ingress, match, network_policy, pod_end

Object = dict[str, Any]
OUTSIDE = End("laptop", "192.0.2.9")
TELLER = pod_end("teller", namespace="bank", namespace_labels={"team": "money"})


def ruling(flow: Flow, *rules: Object) -> Ruling:
    return ruling_of(Policy(network_policy(**{flow.direction: list(rules)})), flow)


def unmet(flow: Flow, rule: Object) -> list[tuple[float, str, str]]:
    return [(round(e.distance, 3), e.wanted, e.found) for e in ruling(flow, rule).misses]


# A model of the NetworkPolicy specification


def model_selects(selector: Object, labels: dict[str, str]) -> bool:
    for term in selector.get("matchExpressions", ()):
        if (labels.get(term["key"]) in term["values"]) != (term["operator"] == "In"):
            return False
    return selector.get("matchLabels", {}).items() <= labels.items()


def model_has_peer(peer: Object, end: End) -> bool:
    if "ipBlock" in peer:
        address, block = ip_address(end.ip), peer["ipBlock"]
        is_excepted = any(address in ip_network(cidr) for cidr in block.get("except", ()))
        return address in ip_network(block["cidr"]) and not is_excepted
    if end.pod is None or not model_selects(peer.get("podSelector", {}), dict(end.labels)):
        return False
    if "namespaceSelector" in peer:
        return model_selects(peer["namespaceSelector"], dict(end.namespace_labels or {}))
    return end.namespace == "shop"


def model_has_port(port: Object, flow: Flow) -> bool:
    if port.get("protocol", "TCP").lower() != flow.protocol:
        return False
    if port.get("port") == "http":
        is_declared = flow.destination.pod is not None and flow.protocol == "tcp"
        return is_declared and flow.destination.port == 81
    last = port.get("endPort", port.get("port", 65535))
    return bool(port.get("port", 0) <= flow.destination.port <= last)


def model_rule_number(rules: list[Object], flow: Flow) -> int:
    for number, rule in enumerate(rules, 1):
        peers, ports = rule["from" if flow.direction == "ingress" else "to"], rule["ports"]
        other = flow.source if flow.direction == "ingress" else flow.destination
        has_peer = not peers or any(model_has_peer(peer, other) for peer in peers)
        if has_peer and (not ports or any(model_has_port(port, flow) for port in ports)):
            return number
    return 0


SELECTORS = [{}, match(k="a"), expression("k", "In", "a", "b"), expression("k", "NotIn", "a")]
PEERS = [
    *({"podSelector": selector} for selector in SELECTORS),
    *({"namespaceSelector": selector} for selector in SELECTORS),
    {"podSelector": match(k="a"), "namespaceSelector": match(k="b")},
    {"ipBlock": {"cidr": "10.0.0.0/30"}},
    {"ipBlock": {"cidr": "10.0.0.0/24", "except": ["10.0.0.4/32", "10.0.0.2/32"]}},
    {"ipBlock": {"cidr": "::/0"}},
]
PORTS = [
    {"port": 80},
    {"port": 80, "endPort": 82},
    {"port": 81, "protocol": "UDP"},
    {"port": "http"},
    {"port": "http", "protocol": "UDP"},
    {"protocol": "UDP"},
]


def random_flow(rng: random.Random) -> Flow:
    declared = [{"name": "http", "containerPort": 81}]
    own = pod_end("own", ports=declared)
    other = pod_end(
        "other",
        ip=f"10.0.0.{rng.randint(2, 5)}",
        namespace=rng.choice(("shop", "bank")),
        labels=rng.choice(({}, {"k": "a"}, {"k": "b"})),
        namespace_labels=rng.choice((None, {"k": "a"}, {"k": "b"})),
        ports=declared,
    )
    if rng.random() < 0.2:
        other = End("outside", other.ip)
    port, protocol = rng.randint(79, 83), rng.choice(("tcp", "udp"))
    if rng.random() < 0.5:
        return Flow("ingress", protocol, other, own._replace(port=port))
    return Flow("egress", protocol, own, other._replace(port=port))


def test_the_first_rule_that_has_the_peer_and_the_port_allows_a_flow() -> None:
    rng = random.Random(1)
    numbers = set()
    for _ in range(600):
        flow = random_flow(rng)
        word = "from" if flow.direction == "ingress" else "to"
        rules = [
            {word: rng.sample(PEERS, rng.randint(0, 2)), "ports": rng.sample(PORTS, count)}
            for count in rng.choices((0, 1, 1, 2), k=rng.randint(0, 3))
        ]
        expected, result = model_rule_number(rules, flow), ruling(flow, *rules)
        numbers.add(expected)
        assert (result.action, result.rule) == ("allow" if expected else "", expected), rules
        assert bool(result.misses) == bool(rules and not expected)
    assert numbers == {0, 1, 2, 3}


def test_a_range_includes_its_first_and_its_last_port() -> None:
    rule = {"ports": [{"port": 80, "endPort": 82}]}
    assert [n for n in range(78, 85) if ruling(ingress(port=n), rule).action] == [80, 81, 82]


@pytest.mark.parametrize(
    ("namespace", "command", "title"),
    [
        ("default", "kubectl get networkpolicy guard -o yaml", "NetworkPolicy guard"),
        ("shop", "kubectl -n shop get networkpolicy guard -o yaml", "NetworkPolicy shop/guard"),
    ],
)
def test_a_ruling_names_its_policy(namespace: str, command: str, title: str) -> None:
    result = ruling_of(Policy(network_policy(namespace=namespace)), ingress())
    assert result == Ruling("NetworkPolicy", "guard", namespace, command)
    assert str(result) == title


# Unmet conditions


def test_a_selector_never_matches_an_address_that_is_no_pod() -> None:
    found = "laptop is not on the pod network, so no selector matches it"
    rule = {"from": [{"podSelector": match(app="web")}]}
    assert unmet(ingress(OUTSIDE), rule) == [(3, "from pods with app=web in namespace shop", found)]


@pytest.mark.parametrize(
    ("selector", "text", "distance", "has"),
    [
        (match(app="webs"), "app=webs", 1, "app=web"),
        (match(name="web"), "name=web", 1, "app=web"),
        (expression("app", "In", "db", "webs"), "app in (db,webs)", 1, "app=web"),
        (match(app="db"), "app=db", 2, "app=web"),
        (expression("app", "NotIn", "web"), "app notin (web)", 2, "app=web"),
        (match(app="webs", tier="x"), "app=webs,tier=x", 2.1, "app=web"),
        (match(a="x", b="y", c="z"), "a=x,b=y,c=z", 2.2, "no label a, b and c"),
    ],
)
def test_a_misspelled_label_is_closer_than_other_labels(
    selector: Object, text: str, distance: float, has: str
) -> None:
    wanted = f"from pods with {text} in namespace shop"
    rule = {"from": [{"podSelector": selector}]}
    assert unmet(ingress(), rule) == [(distance, wanted, f"web has {has}")]


def test_a_forgotten_namespace_selector_is_a_slip_only_if_the_labels_match() -> None:
    assert unmet(ingress(TELLER), {"from": [{"podSelector": {}}]}) == [
        (1, "from all pods in namespace shop", "teller is in bank")
    ]
    wanted = "from pods with app=db in namespace shop"
    assert unmet(ingress(TELLER), {"from": [{"podSelector": match(app="db")}]}) == [
        (2, wanted, "teller is in bank"),
        (2, wanted, "teller has app=teller"),
    ]


def test_two_selectors_of_which_one_matches_were_probably_meant_as_alternatives() -> None:
    def of(pods: Object, namespaces: Object) -> list[tuple[float, str, str]]:
        peer = {"podSelector": pods, "namespaceSelector": namespaces}
        return unmet(ingress(TELLER), {"from": [peer]})

    both = " (one entry, so both must match)"
    namespace, pod = "teller is in namespace bank, which has team=money", "teller has app=teller"
    assert of(match(app="teller"), match(team="x")) == [
        (1.5, f"from pods with app=teller in namespaces with team=x{both}", namespace)
    ]
    assert of(match(app="db"), match(team="money")) == [
        (2, f"from pods with app=db in namespaces with team=money{both}", pod)
    ]
    neither = "from pods with app=db in namespaces with team=x"
    assert of(match(app="db"), match(team="x")) == [(2.1, neither, namespace), (2, neither, pod)]
    assert of({}, match(team="x")) == [(2.1, "from all pods in namespaces with team=x", namespace)]
    assert of(match(app="db"), {}) == [(2, "from pods with app=db in all namespaces", pod)]


@pytest.mark.parametrize(
    ("source", "block", "distance", "wanted"),
    [
        (OUTSIDE, {"cidr": "198.51.100.0/24"}, 2, "from 198.51.100.0/24"),
        (TELLER, {"cidr": "198.51.100.0/24"}, 2.5, "from 198.51.100.0/24"),
        (
            OUTSIDE,
            {"cidr": "0.0.0.0/0", "except": ["192.0.2.0/24", "10.0.0.0/8", "192.0.0.0/8"]},
            1,
            "from 0.0.0.0/0 except 192.0.0.0/8",
        ),
    ],
)
def test_an_exception_is_closer_than_another_block_which_is_rarely_meant_for_pods(
    source: End, block: Object, distance: float, wanted: str
) -> None:
    found = f"{source.name} has the address {source.ip}"
    assert unmet(ingress(source), {"from": [{"ipBlock": block}]}) == [(distance, wanted, found)]


@pytest.mark.parametrize(("cidr", "distance"), [("::/0", 1), ("fd00::/8", 2.6)])
def test_a_block_of_the_other_version_is_close_only_if_it_allows_everything(
    cidr: str, distance: float
) -> None:
    found = "laptop has the address 192.0.2.9, and an IPv6 ipBlock matches no IPv4 address"
    rule = {"from": [{"ipBlock": {"cidr": cidr}}]}
    assert unmet(ingress(OUTSIDE), rule) == [(distance, f"from {cidr}", found)]


@pytest.mark.parametrize(
    ("ports", "wanted", "found"),
    [
        ([{"port": 81}], "TCP port 81", "the packet is for TCP port 80"),
        ([{"port": 81, "endPort": 90}], "TCP port 81-90", "the packet is for TCP port 80"),
        ([{"protocol": "UDP"}], "UDP", "the packet is for TCP port 80"),
        ([{"port": "http"}], "TCP port http (8080)", "the packet is for TCP port 80"),
        (
            [{"port": "http", "protocol": "UDP"}, {"port": 1}],
            "UDP port http and TCP port 1",
            "api declares no UDP port named http",
        ),
        (
            [{"port": n} for n in range(1, 6)],
            "TCP port 1, TCP port 2, TCP port 3 and 2 more",
            "the packet is for TCP port 80",
        ),
    ],
)
def test_the_ports_of_a_rule_are_one_condition(
    ports: list[Object], wanted: str, found: str
) -> None:
    assert unmet(ingress(), {"ports": ports}) == [(3, f"on {wanted}", found)]


def test_a_rule_with_ports_never_matches_a_ping() -> None:
    ping = ingress(port=0, protocol="icmp")
    found = "a rule with ports never matches ICMP"
    assert unmet(ping, {"ports": [{"port": "none"}]}) == [(3, "on TCP port none", found)]
    assert ruling(ping, {}).action == "allow"


@pytest.mark.parametrize(
    ("ports", "has_peer", "port", "distance"),
    [
        ([81], True, 80, 1.5),
        ([81], False, 80, 3),
        ([53], True, 80, 3),
        ([53], False, 53, 1.5),
        ([53, 81], True, 80, 1.5),
        ([53, 81], False, 53, 3),
    ],
)
def test_a_rule_for_dns_is_meant_for_dns_and_any_other_for_its_peers(
    ports: list[int], has_peer: bool, port: int, distance: float
) -> None:
    rule = {"ports": [{"port": n} for n in ports], "from": [{"podSelector": {}}] * has_peer}
    [(actual, _, _)] = unmet(ingress(port=port, protocol="udp"), rule)
    assert actual == distance


def test_the_closest_peer_has_the_smallest_sum_and_the_first_wins_a_tie() -> None:
    flow = Flow("egress", "tcp", pod_end("api"), pod_end("web", port=80))
    two_slips = {"to": [{"podSelector": match(app="webs")}], "ports": [{"port": 81}]}
    others = {"to": [{"podSelector": match(app="db")}, {"podSelector": match(app="mq")}]}
    assert [each.wanted for each in ruling(flow, two_slips).misses] == [
        "to pods with app=webs in namespace shop",
        "on TCP port 81",
    ]
    [closest] = ruling(flow, two_slips, others).misses
    assert closest.wanted == "to pods with app=db in namespace shop"


def test_the_only_of_a_cause_covers_exactly_what_the_policies_allow() -> None:
    """Reads the allowed pairs of a peer and a port back from the text."""
    rng = random.Random(3)
    apps, numbers = ["ant", "bee", "cow", "web"], [80, 81, 82]

    def pairs(peers: list[str], ports: list[int]) -> set[tuple[str, int]]:
        return {(peer, port) for peer in peers or apps for port in ports or numbers}

    def pairs_in(text: str) -> set[tuple[str, int]]:
        named = set()
        for alternative in text.split(", or "):
            ports = [int(port) for port in re.findall(r"port (\d+)", alternative)]
            named |= pairs(re.findall(r"app=(\w+)", alternative), ports)
        return named

    flow = Flow("ingress", "tcp", pod_end("web"), pod_end("api", port=80))
    checked = 0
    for _ in range(300):
        rulings = []
        allowed: dict[str, set[tuple[str, int]]] = {}
        for name in rng.sample("abc", rng.randint(1, 3)):
            rules, allowed[name] = [], set()
            for _ in range(rng.randint(1, 2)):
                peers = rng.sample(apps, rng.randint(0, 3))
                ports = rng.sample(numbers, rng.randint(0, 2))
                allowed[name] |= pairs(peers, ports)
                selectors = [{"podSelector": match(app=peer)} for peer in peers]
                rules.append({"from": selectors, "ports": [{"port": port} for port in ports]})
            rulings.append(ruling(flow, *rules)._replace(name=name))
        rulings = [each for each in rulings if not each.action]
        if not rulings:
            continue
        closest, text = shortfall(flow, rulings)
        own, _, *others = text.split("; ")
        assert allowed[closest.name] <= pairs_in(own), text
        if len(closest.allowances) > 1:
            assert allowed[closest.name] == pairs_in(own), text
        assert len(others) == len(rulings) - 1
        for other in others:
            assert allowed[other.split()[1][-1]] == pairs_in(other), text
        checked += 1
    assert checked > 100


def test_a_cause_names_the_closest_peer_first_and_counts_those_beyond_its_limit() -> None:
    names = [*(f"db{number}" for number in range(MAX_PEERS + 1)), "webs"]
    rule = {"from": [{"podSelector": match(app=name)} for name in names]}
    flow = Flow("ingress", "tcp", pod_end("web"), pod_end("api", port=80))
    _, text = shortfall(flow, [ruling(flow, rule)])
    assert text.startswith(
        "allows ingress to api only from pods with app=webs in namespace shop or"
    )
    assert text.endswith(", or for 2 more peers; web has app=web")


def test_a_cause_names_first_the_exception_of_a_block_that_has_the_address() -> None:
    excepted = [f"192.0.{number}.0/24" for number in range(5)]
    rule = {"from": [{"ipBlock": {"cidr": "192.0.0.0/16", "except": excepted}}]}
    flow = Flow("ingress", "tcp", OUTSIDE, pod_end("api", port=80))
    [(peer, _)] = ruling(flow, rule).allowances
    assert peer == "from 192.0.0.0/16 except 192.0.2.0/24, 192.0.0.0/24, 192.0.1.0/24 and 2 more"


def test_the_relevant_labels_share_a_key_or_a_value_with_an_unmet_term() -> None:
    selector = Policy(network_policy(podSelector=match(app="web", tier="front", ok="1"))).pods
    labels = {"app": "db", "role": "front", "ok": "1", "other": "x"}
    assert relevant_labels(selector, labels) == "app=db,role=front"
    assert relevant_labels(selector, {"ok": "1"}) == "no label app and tier"


@pytest.mark.parametrize(
    ("selector", "expected"),
    [
        (match(app="fronted"), True),
        (match(apps="frontend"), True),
        (match(app="fronted", tier="a"), True),
        (expression("app", "In", "db", "fronted"), True),
        (match(app="backend"), False),
        (match(zone="frontend"), False),
        (match(apps="fronted"), False),
        (match(app="fronted", tier="other"), False),
        (expression("app", "NotIn", "fronted", "frontend"), False),
    ],
)
def test_a_near_miss_has_one_slip_in_each_unmet_term(selector: Object, expected: bool) -> None:
    policy = Policy(network_policy(podSelector=selector))
    assert is_near_miss(policy, {"app": "frontend", "tier": "a"}) is expected


# The parsed policy and the flow


@pytest.mark.parametrize(
    ("spec", "directions"),
    [
        ({}, ["ingress"]),
        ({"egress": [{}]}, ["ingress", "egress"]),
        ({"policyTypes": ["Egress"], "ingress": [{}]}, ["egress"]),
        ({"policyTypes": ["Ingress"], "egress": [{}]}, ["ingress"]),
        ({"policyTypes": ["Egress", "Ingress"]}, ["ingress", "egress"]),
    ],
)
def test_policy_types_default_to_ingress_and_the_rules_that_exist(
    spec: Object, directions: list[str]
) -> None:
    assert Policy(network_policy(**spec)).directions == directions


def test_a_policy_selects_only_matching_pods_of_its_namespace() -> None:
    policy = Policy(network_policy(podSelector=match(app="web")))
    assert policy.selects("shop", {"app": "web"})
    assert not policy.selects("bank", {"app": "web"})
    assert not policy.selects("shop", {"app": "db"})
    assert Policy(network_policy()).selects("shop", {})


def test_rules_are_parsed_with_their_defaults() -> None:
    block = {"ipBlock": {"cidr": "::/0", "except": ["fe80::/10", "fd00::/8"]}}
    peers = [block, {"podSelector": {}}, {"namespaceSelector": {}}]
    policy = Policy(network_policy(egress=[{"ports": [{"port": 1, "endPort": 2}]}, {"to": peers}]))
    everything = policy.pods
    assert policy.rules("ingress") == []
    assert policy.rules("egress") == [
        Rule((None,), (Port("tcp", 1, 2),)),
        Rule(
            (
                Block("::/0", ("fd00::/8", "fe80::/10")),
                Pods(everything, namespaces=None, has_pod_selector=True),
                Pods(everything, namespaces=everything, has_pod_selector=False),
            ),
            (),
        ),
    ]


def test_a_named_port_needs_its_protocol_and_may_belong_to_a_sidecar() -> None:
    dns = {"name": "dns", "containerPort": 53, "protocol": "UDP"}
    sidecar = {"restartPolicy": "Always", "ports": [dns]}
    end = End("a", "10.0.0.1", pod={"spec": {"initContainers": [{}, sidecar]}})
    assert end.port_named("dns", "udp") == 53
    assert end.port_named("dns", "tcp") is None
    assert end.port_named("web", "udp") is None
    assert OUTSIDE.port_named("dns", "udp") is None


def test_an_address_that_is_no_pod_has_no_labels_and_no_namespace() -> None:
    assert (OUTSIDE.labels, OUTSIDE.namespace) == ({}, "")
    assert End("a", "10.0.0.1", pod={"metadata": {"labels": None}}).labels == {}
    assert OUTSIDE.is_in("192.0.2.1/24")
    assert ingress(port=0, protocol="icmp").port_text == "ICMP"
