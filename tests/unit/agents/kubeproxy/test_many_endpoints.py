"""With many Services and endpoints, packets pass during a sync, and changes stay cheap."""

from __future__ import annotations

import dataclasses
import random
from collections import Counter
from typing import TYPE_CHECKING

import pytest

from podwire.agents.kubeproxy.core import writer
from podwire.agents.kubeproxy.core.model import Backends, Endpoint, Key, ServicePort, Wanted
from podwire.agents.kubeproxy.core.ruleset import NodeConfig
from podwire.agents.kubeproxy.core.writer import CHANGES_PER_TEXT, MANY_ENDPOINTS
from podwire.agents.kubeproxy.iptables import IptablesProxier
from podwire.emulator.net.addr import Prefix, format_ip
from podwire.emulator.net.stack.hooks import Hook
from podwire.emulator.net.stack.netfilter.iptables.programs import run_iptables
from podwire.emulator.net.stack.netfilter.netfilter import Netfilter
from podwire.emulator.net.stack.netfilter.walk import compile_chain
from podwire.emulator.net.stack.packet import Packet
from podwire.emulator.net.wire import ipv4
from podwire.emulator.net.wire.tcp import SYN, Tcp
from tests.support.effort import examples
from tests.support.net.kubeproxy_node import View, sync_rules
from tests.support.operations import executed_lines

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

NODE = NodeConfig("n", "192.168.0.2", Prefix.parse("10.0.0.0/8"))
POD = 0x0A000007
SERVICES = [
    ServicePort(Key("ns", f"svc-{n}", "http"), "tcp", f"172.30.0.{n + 1}", 80) for n in range(20)
]
OTHERS = "*nat\n-A POSTROUTING -s 10.9.0.{}/32 -j MASQUERADE\nCOMMIT\n"


class Namespace:
    """A root namespace in which others have made both tables."""

    def __init__(self) -> None:
        self.sysctl: dict[str, int] = {}
        self.netfilter = Netfilter(View(), clock=lambda: 0.0, rng=random.Random(5))
        self.netfilter.restore(OTHERS.format(0))
        self.netfilter.restore("*filter\n-A FORWARD -s 10.9.0.0/16 -j ACCEPT\nCOMMIT\n")
        self._port = 1024

    def rules(self) -> int:
        tables = self.netfilter.tables.values()
        return sum(len(chain.rules) for table in tables for chain in table.chains.values())

    def send(self, service: ServicePort) -> str:
        """Open a connection to a service; return the endpoint it gets."""
        self._port += 1
        dst = int.from_bytes(bytes(map(int, service.cluster_ip.split("."))), "big")
        segment = Tcp(self._port, service.port, 1, 0, SYN, 64240).emit(POD, dst)
        packet = Packet(ipv4.build(POD, dst, 6, segment), in_dev="eth0")
        assert self.netfilter.hook(Hook.PREROUTING, packet, "eth0", "") is None
        return f"{format_ip(packet.dst)}:{packet.dport}"


def some(service: int, each: int) -> list[Endpoint]:
    return [Endpoint(f"10.{service + 2}.{n // 250}.{n % 250 + 1}", 80) for n in range(each)]


def endpoints(each: int) -> dict[Key, Backends]:
    return {service.key: Backends.of(some(number, each)) for number, service in enumerate(SERVICES)}


def finish(steps: Iterator[None], between: Callable[[], object]) -> int:
    """Go through all steps; returns how many pauses there were."""
    pauses = 0
    for _ in steps:
        pauses += 1
        between()
    return pauses


@pytest.mark.slow
def test_others_change_the_same_tables_between_the_steps() -> None:
    namespace = Namespace()
    proxier = IptablesProxier(namespace, NODE)
    made = 0

    def change() -> None:
        nonlocal made
        made += 1
        namespace.netfilter.restore(OTHERS.format(made))

    for service, backends in zip(SERVICES, endpoints(15).values(), strict=True):
        # Their endpoints are not left for later.
        sticky = dataclasses.replace(service, affinity_s=60)
        proxier.put_service(service.key.service, [Wanted(sticky, backends)])
    pauses = finish(proxier.steps(), change)
    assert pauses > 300 // CHANGES_PER_TEXT
    # kube-proxy's jump, and all rules that were added before and during the sync.
    assert len(namespace.netfilter.tables["nat"].chains["POSTROUTING"].rules) == 1 + 1 + made


def rules_in(text: str) -> int:
    return sum(line.startswith("-") for line in text.splitlines())


@pytest.mark.slow
def test_only_the_chains_that_differ_are_written(monkeypatch: pytest.MonkeyPatch) -> None:
    namespace = Namespace()
    proxier = IptablesProxier(namespace, NODE)
    sync_rules(proxier, SERVICES, endpoints(50))
    rules = namespace.rules()
    written: list[str] = []
    restore = namespace.netfilter.restore_in_steps

    def note(text: str) -> Iterator[None]:
        written.append(text)
        return restore(text)

    monkeypatch.setattr(namespace.netfilter, "restore_in_steps", note)
    known = endpoints(50) | {SERVICES[3].key: Backends.of(some(3, 49))}
    sync_rules(proxier, SERVICES, known)
    # The service's chain has a rule less, and the endpoint's chain had two.
    assert namespace.rules() == rules - 3
    assert written[0].count("\n") < 60
    sync_rules(proxier, SERVICES, known)
    assert len(written) == 1
    # Another port changes two rules: endpoints and their shares stay as they are.
    moved = [*SERVICES[:3], dataclasses.replace(SERVICES[3], port=81), *SERVICES[4:]]
    sync_rules(proxier, moved, known)
    assert sum(map(rules_in, written[1:])) == 2


def test_what_others_flushed_is_written_again() -> None:
    namespace = Namespace()
    proxier = IptablesProxier(namespace, NODE)
    sync_rules(proxier, SERVICES, endpoints(5))
    rules = namespace.rules()
    chain = next(name for name in namespace.netfilter.tables["nat"].chains if "SVC" in name)
    namespace.netfilter.restore(f"*nat\n-F {chain}\nCOMMIT\n")
    assert namespace.rules() == rules - 6
    sync_rules(proxier, SERVICES, endpoints(5))
    assert namespace.rules() == rules


@pytest.mark.slow
def test_many_endpoints_that_come_and_go_get_equal_shares() -> None:
    namespace = Namespace()
    proxier = IptablesProxier(namespace, NODE)
    service = SERVICES[0]
    here = some(0, 2 * MANY_ENDPOINTS)
    rng = random.Random(1)
    for _ in range(20):
        gone = rng.sample(here, rng.choice([1, 15, 90]))
        here = [endpoint for endpoint in here if endpoint not in gone]
        here += [Endpoint(f"10.99.{rng.randrange(250)}.{rng.randrange(250)}", 80) for _ in gone]
        sync_rules(proxier, [service], {service.key: Backends.of(here)})
    changed = ServicePort(service.key, "tcp", service.cluster_ip, 81, node_port=30081)
    sync_rules(proxier, [changed], {service.key: Backends.of(here)})
    assert proxier.node_ports == (("tcp", 30081, 4),)
    met = Counter(namespace.send(changed) for _ in range(20 * len(here)))
    assert set(met) == {str(endpoint) for endpoint in here}
    # Chi squared with 199 degrees of freedom is below 267 in 999 of 1000 fair runs.
    assert sum((count - 20) ** 2 / 20 for count in met.values()) < 267
    sync_rules(
        IptablesProxier(fresh := Namespace(), NODE), [changed], {service.key: Backends.of(here)}
    )
    assert namespace.rules() == fresh.rules()


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(examples(8)))
def test_lazy_endpoint_chains_have_the_same_rules_once_materialized(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    many = 10
    sizes = (0, 1, 5, many, 3 * many - 2, 3 * many)
    monkeypatch.setattr(writer, "MANY_ENDPOINTS", many)
    monkeypatch.setattr(writer, "CHANGES_PER_TEXT", many)
    monkeypatch.setattr(writer, "LARGE_CLUSTER_ENDPOINTS", 3 * many)
    monkeypatch.setattr(writer, "MAX_LAZY", 3 * many - 1)
    rng = random.Random(seed)
    read, unread = Namespace(), Namespace()
    proxiers = [IptablesProxier(each, NODE) for each in (read, unread)]
    services = SERVICES[:3]
    every = [some(number, 3 * many) for number in range(3)]
    unread_chains = 0
    for _ in range(12):
        number = rng.randrange(3)
        services[number] = dataclasses.replace(
            services[number], port=rng.choice([80, 81]), node_port=rng.choice([0, 30080 + number])
        )
        if rng.random() < 0.2:
            services[number] = dataclasses.replace(services[number], affinity_s=rng.choice([0, 60]))
        wanted = {
            service.key: Backends.of(rng.sample(all_of_it, rng.choice(sizes)))
            for service, all_of_it in zip(services, every, strict=True)
        }
        kept = services[: rng.choice([2, 3, 3])]
        for proxier in proxiers:
            sync_rules(proxier, kept, wanted)
        seen = read.netfilter.snapshot()
        unread_chains += len(unread.netfilter.tables["nat"].pending)
    assert unread_chains
    table = unread.netfilter.tables["nat"]
    assert table.size == read.netfilter.tables["nat"].size
    assert unread.netfilter.snapshot() == seen
    assert table.size == sum(len(chain.rules) for chain in table.chains.values())
    assert table.references == read.netfilter.tables["nat"].references


def test_a_change_is_written_on_the_first_read_or_connection() -> None:
    namespace = Namespace()
    netfilter = namespace.netfilter
    proxier = IptablesProxier(namespace, NODE)
    service, other = SERVICES[:2]
    refused: list[object] = []
    sync_rules(proxier, [service], {service.key: Backends.of(some(0, 3))})

    def change(wanted: ServicePort, *endpoints: Endpoint) -> bool:
        proxier.put_service(f"ns/{wanted.key.service}", [Wanted(wanted, Backends.of(endpoints))])
        return proxier.postpone(refused.append)

    assert change(service, Endpoint("10.77.0.1", 80))
    size = netfilter.made_tables["nat"].size
    assert change(other, Endpoint("10.77.0.2", 80))
    assert netfilter.made_tables["nat"].size == size
    assert namespace.send(service) == "10.77.0.1:80"
    assert namespace.send(other) == "10.77.0.2:80"
    # The endpoints of both have rules now, whose counters a packet may have changed.
    assert not change(service, Endpoint("10.77.0.3", 80))
    third = SERVICES[2]
    sync_rules(proxier, [third], {third.key: Backends.of(some(2, 3))})
    assert change(third, Endpoint("10.77.0.4", 80))
    assert "--to-destination 10.77.0.4:80" in run_iptables(netfilter, ["-t", "nat", "-S"]).stdout
    # These open ports, or concern packets of connections that are there.
    assert not change(dataclasses.replace(SERVICES[3], node_port=30080), Endpoint("10.77.0.5", 80))
    assert not change(dataclasses.replace(SERVICES[4], protocol="udp"), Endpoint("10.77.0.5", 80))
    assert not refused


def one_more_endpoint(size: int) -> int:
    """Lines executed when a service of this size gets another endpoint."""
    namespace = Namespace()
    proxier = IptablesProxier(namespace, NODE)
    service = SERVICES[0]
    known = [Wanted(service, Backends.of(some(0, size)))]
    proxier.put_service("ns/svc-0", known)
    finish(proxier.steps(), lambda: None)
    namespace.send(service)
    nat = namespace.netfilter.tables["nat"]
    (chain,) = (chain for name, chain in nat.chains.items() if "KUBE-SVC" in name)
    more = Backends(known[0].backends.plain | {"10.99.1.1:80": False}, {})

    def change() -> None:
        proxier.put_service("ns/svc-0", [Wanted(service, more)])
        finish(proxier.steps(complete=False), lambda: None)
        # As the next packet does.
        compile_chain(chain, nat, namespace.netfilter)

    return executed_lines(change)


def one_more_service(number: int) -> int:
    """Lines executed when a cluster with so many services gets another, and a connection to it."""
    namespace = Namespace()
    proxier = IptablesProxier(namespace, NODE)
    for n in range(number):
        key = Key("ns", f"svc-{n}", "")
        port = ServicePort(key, "tcp", f"172.30.{n // 250}.{n % 250 + 1}", 80, node_port=20000 + n)
        proxier.put_service(
            f"ns/svc-{n}", [Wanted(port, Backends.of([Endpoint("10.2.0.1", n + 1)]))]
        )
    finish(proxier.steps(), lambda: None)
    namespace.send(port)
    new = ServicePort(Key("ns", "svc-1x", ""), "tcp", "172.31.0.1", 80, node_port=30000)

    def change() -> None:
        proxier.put_service("ns/svc-1x", [Wanted(new, Backends.of([Endpoint("10.2.0.2", 80)]))])
        finish(proxier.steps(complete=False), lambda: None)
        assert namespace.send(new) == "10.2.0.2:80"

    return executed_lines(change)


@pytest.mark.slow
@pytest.mark.parametrize("work", [one_more_endpoint, one_more_service])
def test_a_change_costs_the_same_in_a_cluster_of_four_times_the_size(
    work: Callable[[int], int],
) -> None:
    assert work(600) < 1.1 * work(150)
