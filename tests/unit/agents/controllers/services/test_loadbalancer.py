"""Services of type LoadBalancer get addresses of the pool."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given as for_all
from hypothesis import strategies as st

from podwire.agents.controllers.loadbalancer.core import Outcome, plan_address
from podwire.agents.controllers.shared.core.actions import Emit, Patch, Plan
from podwire.emulator.kube.client.announcements import addresses_of
from podwire.emulator.kube.metallb.allocation import FALLBACK_REASON, Allocator
from podwire.emulator.kube.metallb.model import DEFAULT_POOL, Defaults
from podwire.emulator.kube.metallb.objects import read_config
from podwire.emulator.net.addr import Prefix, parse_address
from tests.support.builders import load_balancer

Object = dict[str, Any]
POOL = Prefix.parse("172.17.7.128/29")


def outcome(obj: Object, *taken: str, reported: str = "") -> Outcome:
    config = read_config((), Defaults(POOL))
    allocator = Allocator(
        config, obj, {}, lambda ip: [load_balancer(ip)] * (ip in taken), lambda _: False
    )
    return plan_address(allocator, reported)


def plan(obj: Object, *taken: str) -> Plan:
    return outcome(obj, *taken).plan


def given(found: Plan) -> tuple[str, ...]:
    (patch,) = [action for action in found.actions if isinstance(action, Patch)]
    assert patch.subresource == "status"
    return addresses_of(patch.body)


def said(found: Plan) -> list[str]:
    return [action.message for action in found.actions if isinstance(action, Emit)]


def test_the_first_free_address_is_given_and_kept() -> None:
    found = plan(load_balancer(), "172.17.7.129")
    assert given(found) == ("172.17.7.130",)
    assert said(found) == ["Ensuring load balancer", "Ensured load balancer"]
    assert plan(load_balancer("172.17.7.130"), "172.17.7.129") == Plan()
    # An address that another controller wrote is kept too.
    assert plan(load_balancer("1.2.3.4")) == Plan()


@pytest.mark.parametrize(
    ("wanted", "problem"),
    [
        ("172.17.7.131", "172.17.7.131 is already in use"),
        ("1.2.3.4", "1.2.3.4 is not in 172.17.7.128/29 (loadBalancerPool)"),
        ("web", "'web' is not an IPv4 address"),
        ("", "no free address in 172.17.7.128/29 (loadBalancerPool)"),
    ],
)
def test_an_unavailable_address_is_reported_once(wanted: str, problem: str) -> None:
    obj = load_balancer(loadBalancerIP=wanted)
    taken = [f"172.17.7.{number}" for number in range(129, 135)]
    found = plan(obj, *taken)
    (text,) = said(found)
    assert text.startswith(
        f"Error syncing load balancer: failed to ensure load balancer: {problem}"
    )
    assert found.again_s
    again = outcome(obj, *taken, reported=outcome(obj, *taken).problem).plan
    assert (again.actions, again.again_s) == ((), found.again_s)


def test_a_wanted_address_replaces_the_one_it_had() -> None:
    assert given(plan(load_balancer("172.17.7.130", loadBalancerIP="172.17.7.131"))) == (
        "172.17.7.131",
    )


def test_metallbs_annotation_requests_an_address() -> None:
    obj = load_balancer("172.17.7.130")
    obj["metadata"]["annotations"] = {"metallb.io/loadBalancerIPs": "172.17.7.132"}
    assert given(plan(obj)) == ("172.17.7.132",)


def test_other_kinds_of_services_are_left_alone_and_lose_ours() -> None:
    assert plan(load_balancer(loadBalancerClass="other")) == Plan()
    assert plan(load_balancer(type="ClusterIP")) == Plan()
    assert given(plan(load_balancer("172.17.7.130", type="ClusterIP"))) == ()


RANGES = {4: "10.9.{}.1/32", 6: "fd00:9::{}/128"}
POOL_SPECS = st.fixed_dictionaries(
    {"addresses": st.sampled_from([(4,), (6,), (4, 6)]), "autoAssign": st.booleans()},
    optional={"serviceAllocation": st.just({"namespaces": ["other"]})},
)
FAMILIES = st.sampled_from(
    [
        {"ipFamilies": ["IPv4"]},
        {"ipFamilies": ["IPv6"]},
        {"ipFamilies": ["IPv4", "IPv6"], "ipFamilyPolicy": "RequireDualStack"},
        {"ipFamilies": ["IPv6", "IPv4"], "ipFamilyPolicy": "PreferDualStack"},
    ]
)
REQUESTS = st.sampled_from(["", "", "", "172.17.7.133", "10.9.0.1", "192.0.2.1"])


@for_all(st.lists(st.tuples(st.lists(POOL_SPECS, max_size=5), FAMILIES, REQUESTS), max_size=4))
def test_a_fallback_or_address_change_always_emits_an_event(
    steps: list[tuple[list[Object], Object, str]],
) -> None:
    obj = load_balancer()
    for specs, families, requested in steps:
        pools = [
            {
                "kind": "IPAddressPool",
                "metadata": {"name": f"p{number}"},
                "spec": spec | {"addresses": [RANGES[v].format(number) for v in spec["addresses"]]},
            }
            for number, spec in enumerate(specs)
        ]
        config = read_config(pools, Defaults(POOL, pool6=Prefix.parse_any("fd00:1::/120")))
        obj["spec"] = load_balancer(loadBalancerIP=requested, **families)["spec"]
        allocator = Allocator(config, obj, {}, lambda _: [], lambda _: False)
        annotations = obj["metadata"].setdefault("annotations", {})
        before, old_reason = addresses_of(obj), annotations.get(FALLBACK_REASON)
        found, events = plan_address(allocator), {}
        for action in found.plan.actions:
            if isinstance(action, Emit):
                events[action.reason] = action.message
            elif isinstance(action, Patch):
                obj["status"] = action.body["status"]
                annotations |= action.body["metadata"].get("annotations", {})
        annotations = obj["metadata"]["annotations"] = {k: v for k, v in annotations.items() if v}
        after, reason = addresses_of(obj), annotations.get(FALLBACK_REASON)
        pool = config.pool_of(parse_address(after[0])) if after else None
        assert bool(reason) == bool(pools and pool and pool.name == DEFAULT_POOL)
        if reason and reason != old_reason:
            assert events["FallbackPoolUsed"].endswith(f"pending: {reason}")
        for lost in {*before} - {*after}:
            assert lost in events["AddressChanged" if after else "ClearAssignment"]
        assert not plan_address(allocator, found.problem).plan.actions
