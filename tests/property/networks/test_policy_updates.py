"""After every change, the incrementally computed policy rules equal those computed from scratch."""

from __future__ import annotations

import random
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from hypothesis import given, settings
from hypothesis import strategies as st

from podwire.agents.calico.felix.core import model
from podwire.agents.calico.felix.core.apply import Dataplane
from podwire.agents.calico.felix.core.compute import compute
from podwire.agents.calico.resources.selector import parse_selector
from podwire.agents.calico.resources.tiers import Tier
from podwire.agents.networkpolicy.core.policies import Layout, Pod, compile_policies
from podwire.agents.networkpolicy.core.policy_table import PolicyTable
from podwire.emulator.base.memo import Memo
from podwire.emulator.net.stack.kernel import Kernel
from podwire.emulator.net.stack.netfilter.iptables.programs import run_iptables
from tests.support.networks.policy_flows import match, network_policy

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netns import NetNs

# Each example has many steps, and builds a kernel for each of them.
FEW = settings(max_examples=min(settings().max_examples, 10))
APPS = st.sampled_from(["a", "b"])
LABELS = st.fixed_dictionaries({"app": APPS})
SELECTORS = st.sampled_from(["all()", "app == 'a'", "app == 'b'"]).map(parse_selector)
TYPES = st.sampled_from([("Ingress",), ("Egress",), ("Ingress", "Egress")])
ENTITIES = st.builds(
    model.EntityRule, SELECTORS, ports=st.sampled_from([(), ("80",), ("81",), ("http",)])
)
RULES = st.tuples(
    st.builds(
        model.PolicyRule, st.sampled_from(["Allow", "Log"]), st.just("tcp"), destination=ENTITIES
    )
)


def new_namespace() -> NetNs:
    return Kernel("node", clock=lambda: 0.0, rng=random.Random(1)).root


def contents(linux: NetNs) -> tuple[list[str], dict[str, set[object]]]:
    rules = run_iptables(linux.netfilter, ["-S"]).stdout.splitlines()
    return rules, {each.name: set(each.members) for each in linux.netfilter.sets}


def edits(**kinds: Any) -> st.SearchStrategy[list[tuple[str, int, Any]]]:
    """Steps that put a value into one of a kind's three places, or empty that place with None."""
    steps = []
    for kind, values in kinds.items():
        for place in range(3):
            value = st.tuples(st.integers(0, 3), values(place)).map(
                lambda x: x[1] if x[0] else None
            )
            steps.append(st.tuples(st.just(kind), st.just(place), value))
    return st.lists(st.one_of(steps), min_size=15, max_size=20)


def endpoints(place: int) -> st.SearchStrategy[model.Endpoint]:
    first = model.Endpoint(f"pod-{place}", "shop", "node", f"cali{place}", (place + 1,), {}, ())
    ports = st.tuples(
        st.builds(model.NamedPort, st.just("http"), st.just("tcp"), st.integers(80, 81))
    )
    return st.builds(replace, st.just(first), labels=LABELS, ports=ports)


def calico_policies(place: int) -> st.SearchStrategy[model.Policy]:
    name, tier = st.just(f"policy-{place}"), st.just("extra" if place == 2 else "default")
    return st.builds(model.Policy, name, SELECTORS, st.none(), TYPES, RULES, RULES, tier)


@FEW
@given(
    edits(
        endpoints=endpoints,
        policies=calico_policies,
        network_sets=lambda place: st.builds(
            model.NetworkSet, st.just(f"set-{place}"), LABELS, st.just((f"10.{place}.0.0/16",))
        ),
        tiers=lambda place: st.builds(
            Tier, st.just(place), st.just(False), st.just("extra"), st.booleans()
        ),
    ),
    st.randoms(),
)
def test_felix(steps: list[tuple[str, int, Any]], rng: random.Random) -> None:
    memo, linux, state = Memo(), new_namespace(), model.State("node")
    dataplane = Dataplane(linux)
    places: dict[str, dict[int, Any]] = {}
    for kind, place, value in steps:
        of_kind = places.setdefault(kind, {})
        of_kind[place] = value
        values = tuple(of_kind[each] for each in sorted(of_kind) if of_kind[each] is not None)
        state = replace(state, **{kind: values})
        if rng.random() < 0.2:
            other = model.Settings(log_prefix=rng.choice("xy"), vxlan_port=rng.choice((1, 2)))
            state = replace(state, settings=other)

        desired, expected, fresh = compute(state, memo), compute(state), new_namespace()
        assert desired == expected
        dataplane.apply(desired, resync=False)
        Dataplane(fresh).apply(expected)
        assert contents(linux) == contents(fresh)


def kubernetes_policies(place: int) -> st.SearchStrategy[dict[str, Any]]:
    pods = APPS.map(lambda app: match(app=app))
    peer = st.fixed_dictionaries({"podSelector": pods}, optional={"namespaceSelector": pods})
    port = st.fixed_dictionaries({"port": st.sampled_from([80, "http"])})
    rule = st.fixed_dictionaries({"from": st.tuples(peer), "ports": st.tuples(port)})
    name = st.just(f"policy-{place}")
    return st.builds(
        network_policy, name, podSelector=pods, policyTypes=TYPES, ingress=st.tuples(rule)
    )


def pods(place: int) -> st.SearchStrategy[Pod]:
    identity = map(st.just, ("shop", f"pod-{place}", f"10.0.0.{place + 1}", place < 2))
    ports = st.fixed_dictionaries({"http": st.tuples(st.just("tcp"), st.integers(80, 81))})
    return st.builds(Pod, *identity, LABELS, ports)


@FEW
@given(edits(policies=kubernetes_policies, pods=pods, namespaces=lambda _: LABELS))
def test_the_other_networks(steps: list[tuple[str, int, Any]]) -> None:
    layout, memo, linux = Layout("npc", "br0", "NPC", "npc-"), Memo(), new_namespace()
    table = PolicyTable(linux, layout)
    places: dict[str, dict[int, Any]] = {"policies": {}, "pods": {}, "namespaces": {}}
    for kind, place, value in steps:
        places[kind][place] = value
        policies, present, labels = ([*filter(None, each.values())] for each in places.values())
        inputs = layout, policies, present, {"shop": labels[0] if labels else {}}

        rules, expected = compile_policies(*inputs, memo), compile_policies(*inputs)
        assert rules == expected
        fresh = new_namespace()
        table.apply(rules)
        PolicyTable(fresh, layout).apply(expected)
        assert contents(linux) == contents(fresh)
