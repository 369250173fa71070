"""Rules of any set of services: stable, self-contained, accepted by the tables."""

from __future__ import annotations

import itertools
import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from podwire.agents.kubeproxy.core.model import Backends, Endpoint, Key, ServicePort
from podwire.agents.kubeproxy.core.ruleset import NodeConfig
from podwire.agents.kubeproxy.iptables import IptablesProxier
from podwire.emulator.base.eras import ERAS, ProxyBehavior
from podwire.emulator.net.addr import Prefix
from podwire.emulator.net.stack.hooks import AddressType
from podwire.emulator.net.stack.netfilter.netfilter import Netfilter
from tests.support.effort import examples
from tests.support.net.kubeproxy_node import sync_rules
from tests.support.net.proxy_rules import desired_ruleset, restore_text

# There are few keys, so that many Services have endpoints.
keys = st.sampled_from(
    [
        Key("default", "a", ""),
        Key("default", "a", "p"),
        Key("default", "b", ""),
        Key("ns1", "a", ""),
        Key("ns1", "c", "p"),
    ]
)
ENDPOINTS = [
    Endpoint(f"10.1.0.{host}", 80, *flags)
    for host in (1, 2, 9, 10, 100, 250)
    for flags in itertools.product((False, True), repeat=4)
]
endpoint_lists = st.lists(st.sampled_from(ENDPOINTS), max_size=4, unique_by=str).map(Backends.of)
ports = st.builds(
    ServicePort, keys, st.sampled_from(["tcp", "udp", "sctp"]),
    st.integers(1, 250).map(lambda i: f"172.30.0.{i}"), st.integers(1, 65535),
    node_port=st.sampled_from([0, 30001]),
    external_ips=st.sampled_from([(), ("192.168.9.1",)]),
    load_balancer_ips=st.sampled_from([(), ("5.6.7.8",), ("5.6.7.8", "5.6.7.9")]),
    source_ranges=st.sampled_from([(), (Prefix.parse("192.0.2.0/24"),)]),
    external_local=st.booleans(), internal_local=st.booleans(),
    affinity_s=st.sampled_from([0, 60]), health_check_node_port=st.sampled_from([0, 30500]),
)  # fmt: skip
carried_sets = st.lists(
    ports.filter(lambda port: port.protocol != "sctp"),
    max_size=3, unique_by=lambda port: (port.key, port.protocol),
)  # fmt: skip
service_sets = st.lists(ports, max_size=3, unique_by=lambda port: (port.key, port.protocol))
endpoint_maps = st.dictionaries(keys, endpoint_lists, max_size=4)
profiles: st.SearchStrategy[ProxyBehavior] = st.sampled_from(
    [ERAS["modern"].kube_proxy, ERAS["2017"].kube_proxy]
)


def node(profile: ProxyBehavior) -> NodeConfig:
    return NodeConfig("n", "192.0.2.7", Prefix.parse("10.1.0.0/16"), behavior=profile)


def lines_about(text: str, key: Key, profile: ProxyBehavior) -> list[str]:
    name = key.text(profile)
    return [line for line in text.splitlines() if f'"{name} ' in line or f" {name} " in line]


@pytest.mark.slow
@given(service_sets, endpoint_maps, ports, profiles)
def test_another_service_changes_no_rule_of_the_others(
    services: list[ServicePort],
    endpoints: dict[Key, Backends],
    extra: ServicePort,
    profile: ProxyBehavior,
) -> None:
    services = [port for port in services if port.key != extra.key]
    alone = restore_text(desired_ruleset(services, endpoints, node(profile)))
    more = restore_text(desired_ruleset([*services, extra], endpoints, node(profile)))
    for port in services:
        assert lines_about(alone, port.key, profile) == lines_about(more, port.key, profile)


@pytest.mark.slow
@given(service_sets, endpoint_maps, profiles, st.randoms())
def test_order_of_input_does_not_matter(
    services: list[ServicePort],
    endpoints: dict[Key, Backends],
    profile: ProxyBehavior,
    rng: random.Random,
) -> None:
    shuffled = rng.sample(services, len(services))
    one = desired_ruleset(services, endpoints, node(profile))
    other = desired_ruleset(shuffled, endpoints, node(profile))
    assert restore_text(one) == restore_text(other)


@pytest.mark.slow
@given(service_sets, endpoint_maps, profiles)
def test_every_jump_has_its_chain_and_every_chain_is_reached(
    services: list[ServicePort], endpoints: dict[Key, Backends], profile: ProxyBehavior
) -> None:
    made = desired_ruleset(services, endpoints, node(profile))
    for table in (made.filter, made.nat):
        targets = {
            line.rsplit(" -j ", 1)[1].split()[0] for line in table.rules if " -j KUBE-" in line
        }
        assert targets <= set(table.chains)
    endpoint_chains = {chain for chain in made.nat.chains if chain.startswith("KUBE-SEP-")}
    jumps = " ".join(made.nat.rules)
    assert all(f"-j {chain}" in jumps for chain in endpoint_chains)


class View:
    def address_type(self, ip: int) -> AddressType:
        return AddressType.UNICAST

    def primary_address(self, dev: str, dst: int) -> int | None:
        return None

    def invalidate_flows(self) -> None:
        pass


class Namespace:
    def __init__(self) -> None:
        self.sysctl: dict[str, int] = {}
        self.netfilter = Netfilter(View(), clock=lambda: 0.0, rng=random.Random(1))


@settings(max_examples=examples(50))
@given(st.lists(st.tuples(carried_sets, endpoint_maps), min_size=1, max_size=3), profiles)
def test_any_history_of_syncs_gives_the_state_of_the_last_sync(
    history: list[tuple[list[ServicePort], dict[Key, Backends]]], profile: ProxyBehavior
) -> None:
    lived, fresh = Namespace(), Namespace()
    proxier = IptablesProxier(lived, node(profile))
    for services, endpoints in history:
        sync_rules(proxier, services, endpoints)
    sync_rules(IptablesProxier(fresh, node(profile)), *history[-1])
    assert lived.netfilter.snapshot() == fresh.netfilter.snapshot()
