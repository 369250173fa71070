"""The static, direct and kernel protocols, against a kernel in memory."""

from __future__ import annotations

from dataclasses import replace

import pytest

from podwire.agents.bird.core.config import (
    Dest,
    DeviceConfig,
    DirectConfig,
    KernelConfig,
    SpeakerConfig,
    StaticConfig,
    StaticRoute,
)
from podwire.agents.bird.core.filters import language as lang
from podwire.agents.bird.core.filters.language import ACCEPT_ALL, Accept, Attr, Filter, Set
from podwire.agents.bird.core.machine import kernel as kernel_module
from podwire.agents.bird.core.machine.kernel import KernelNextHop, KernelProtocol
from podwire.agents.bird.core.machine.local_protocols import LocalProtocols
from podwire.agents.bird.core.net import Afi, Net, parse_address
from podwire.agents.bird.core.path import NextHop
from podwire.agents.bird.core.routes.channel import Stats
from podwire.agents.bird.core.tracing import trace_interfaces
from podwire.emulator.net import addr
from tests.support.bgp.bgp_core import (
    NET_A,
    NET_B,
    NET_C,
    A,
    B,
    C,
    FakeKernel,
    Recorder,
    Rib,
    kernel_route,
    nic,
    rejecting,
    route,
)

NET6 = Net.parse("fd00:1::/64")
WRITING = KernelConfig(export_filter=ACCEPT_ALL)


class Host:
    """The local protocols of a host with some interfaces."""

    def __init__(self, *interfaces, **config: object) -> None:
        self.kernel = FakeKernel(*interfaces)
        ribs = {afi: Rib(afi) for afi in Afi}
        self.tables = {afi: rib.table for afi, rib in ribs.items()}
        self.resolvers = {afi: rib.resolver for afi, rib in ribs.items()}
        self.local = LocalProtocols(self.kernel, self.tables, self.resolvers, 0.0)
        self.configure(**config)

    def configure(self, now: float = 0.0, **config: object) -> None:
        self.local.configure(SpeakerConfig(1, **config), now, held=False)
        if self.local.kernel is not None:
            self.local.kernel.work()

    def devices(self) -> dict[str, str]:
        """Return the device of each network's best route, or its destination if it has none."""
        devices = {}
        for afi, table in self.tables.items():
            for key, (best, *_) in table.items():
                devices[str(Net.from_key(afi, key))] = (
                    best.nexthops[0].dev if best.nexthops else best.dest
                )
        return devices


class Sync:
    """A kernel protocol on a table in which 10.0.0.0/24 is resolved and never exported."""

    def __init__(self, **config: object) -> None:
        self.rib, self.kernel = Rib(), FakeKernel(nic("eth0"), nic("tunl0"))
        direct = self.rib.connect("10.0.0.0/24")
        direct.source = lang.Source.DEVICE
        self.protocol = KernelProtocol(
            replace(WRITING, **config), self.rib.table, self.rib.resolver, self.kernel
        )
        self.rib.table.exporters.append(self.protocol)
        self.scan()

    def learn(self, *keys: bytes, host: int = 9, **attrs: object):
        """Add routes of a peer 10.0.0.HOST, and return its channel."""
        channel = self.rib.channel(router_id=-host)
        channel.announce(keys, route(channel, next_hop=bytes((10, 0, 0, host)), **attrs))
        return channel

    def write(self) -> list:
        self.protocol.work()
        return self.kernel.table

    def scan(self) -> list:
        self.protocol.scan(self.kernel.nics, 5.0)
        return self.write()


def static(*routes: StaticRoute, **fields: object) -> tuple[StaticConfig]:
    return (StaticConfig(routes, **fields),)


def test_direct_routes_are_the_networks_of_running_interfaces_that_match() -> None:
    host = Host(
        nic("down", "10.1.0.1/24", up=False),
        nic("unplugged", "10.2.0.1/24", running=False),
        nic("cali1", "10.3.0.1/24"),
        nic("lo", "127.0.0.1/8", "::1/128", "10.4.0.1/32", loopback=True),
        nic("eth0", "fe80::1/64", "10.0.0.1/24", "fd00::1/64", "127.1.0.1/16"),
        nic("eth1", "10.0.0.2/24"),
        direct=DirectConfig(("-cali*", "*")),
    )
    on_eth0 = dict.fromkeys(["10.0.0.0/24", "fd00::/64", "127.1.0.0/16"], "eth0")
    assert host.devices() == on_eth0 | {"10.4.0.1/32": "lo"}
    host.configure(direct=DirectConfig(("eth1",)))
    assert host.devices() == {"10.0.0.0/24": "eth1"}
    for removed in (DirectConfig(disabled=True), None):
        host.configure(direct=DirectConfig())
        host.configure(direct=removed)
        assert host.devices() == {}


@pytest.mark.parametrize(
    ("via", "dev", "expected"),
    [
        ("10.0.0.9", "", "eth0"),
        ("10.0.0.9", "eth1", "eth1"),
        ("10.0.1.9", "", None),
        ("10.5.0.1", "", None),
        ("::a00:9", "", None),
        ("fd00::9", "", "eth0"),
        ("", "eth1", "eth1"),
        ("", "down", None),
        ("", "missing", None),
    ],
)
def test_a_static_route_is_dormant_without_an_interface_for_its_next_hop(
    via: str, dev: str, expected: str | None
) -> None:
    gateway = parse_address(via) if via else b""
    host = Host(
        nic("down", "10.0.0.3/24", up=False),
        nic("eth0", "10.5.0.1/32", "fd00::1/64", "10.0.0.1/24"),
        nic("eth1", "10.0.0.2/24"),
        static=static(StaticRoute(NET_A, Dest.UNICAST, gateway, dev), StaticRoute(NET_B)),
    )
    table = host.tables[Afi.IPV4]
    nexthops = [path.nexthops for path in table.paths(A)]
    assert nexthops == ([(NextHop(gateway, expected),)] if expected else [])
    assert table.best(B).dest is Dest.BLACKHOLE


def test_a_changed_static_protocol_keeps_its_start_and_a_removed_one_takes_its_routes() -> None:
    host = Host(static=static(StaticRoute(NET_A)))
    host.configure(now=5.0, static=static(StaticRoute(NET6, Dest.PROHIBIT)))
    assert (host.devices(), host.local.since["static1"]) == ({str(NET6): "prohibit"}, 0.0)
    host.configure(static=static(StaticRoute(NET_A), name="other"))
    assert (host.devices(), list(host.local.statics)) == ({str(NET_A): "blackhole"}, ["other"])
    host.configure(static=static(StaticRoute(NET_A), name="other", disabled=True))
    assert host.devices() == {}


def test_a_removed_kernel_protocol_takes_its_routes_out_of_the_kernel_and_the_table() -> None:
    routes, alien = static(StaticRoute(NET_A)), kernel_route(NET_B, protocol="boot")
    host = Host(static=routes, kernel=WRITING)
    host.kernel.table.append(alien)
    host.configure(static=routes, kernel=replace(WRITING, learn=True))
    assert (len(host.devices()), host.kernel.table) == (2, [kernel_route(NET_A), alien])
    host.configure(static=routes)
    assert (list(host.devices()), host.kernel.table) == ([str(NET_A)], [alien])
    assert (host.local.kernel, host.tables[Afi.IPV4].exporters) == (None, [])


def test_an_ipv6_route_gets_the_default_metric_of_linux() -> None:
    host = Host(static=static(StaticRoute(NET6), StaticRoute(NET_A)), kernel=WRITING, afi=Afi.IPV6)
    assert host.kernel.table == [kernel_route(NET6, metric=1024)]


def test_a_periodic_scan_reads_the_kernel_only_if_there_is_a_reason() -> None:
    config = {"kernel": replace(WRITING, scan_s=4.0), "device": DeviceConfig(scan_s=10.0)}
    host = Host(**config)
    local, times = host.local, iter(range(10, 1000, 10))

    def is_read() -> bool:
        reads, now = host.kernel.reads, next(times)
        local.scan_if_changed(now)
        assert local.scan_at == now + 4
        return host.kernel.reads > reads

    host.configure(now=1.0, **config)
    assert (local.scan_at, is_read()) == (4, False)
    host.kernel.table.append(kernel_route(NET_A, protocol="boot"))
    assert (is_read(), is_read()) == (True, False)
    local.scan_soon(7.0)
    assert (local.scan_at, is_read(), is_read()) == (7, True, False)
    local.set_trace("unknown", Recorder())
    assert not is_read()
    local.set_trace("device1", Recorder())
    assert is_read()
    local.set_trace("device1", None)
    assert not is_read()
    local.kernel.held = True
    assert is_read()
    local.kernel.held, local.kernel.rejected = False, {A: "error"}
    assert is_read()


def test_without_a_kernel_nothing_is_ever_scanned() -> None:
    host = Host()
    local = LocalProtocols(None, host.tables, host.resolvers, 0.0)
    local.configure(SpeakerConfig(1, kernel=WRITING), 0.0, held=False)
    local.scan_soon(1.0)
    local.scan_if_changed(1.0)
    assert (local.scan_at, local.kernel) == (None, None)


def test_a_new_own_address_makes_next_hops_resolve_again() -> None:
    host = Host()
    table = host.tables[Afi.IPV4]
    table.igp_changed = False
    host.local.scan(1.0)
    assert not table.igp_changed
    host.kernel.nics = (nic("eth0", "10.0.0.2/24"),)
    host.local.scan(2.0)
    assert (table.igp_changed, host.resolvers[Afi.IPV4].local) == (
        True,
        {parse_address("10.0.0.2")},
    )


def test_a_neighbor_is_on_the_link_of_an_interface_that_is_up() -> None:
    local = Host(
        nic("down", "10.3.0.1/24", "fd00:3::1/64", up=False),
        nic("eth0", "10.0.0.1/31", "10.2.0.1/32", "fe80::1/64", "fd00::1/64"),
        nic("eth1", "10.1.0.1/24", "fd00:1::1/64", "fe80::2/64", running=False),
    ).local
    for text, link in {
        "10.0.0.0": ("eth0", True),
        "10.1.0.9": ("eth1", False),
        "10.2.0.1": ("", False),
        "10.3.0.9": ("", False),
    }.items():
        address = addr.parse_address(text)
        assert (local.interface_to(address), local.has_link_to(address)) == link
    on_eth1, distant = addr.parse_address("fd00:1::9"), addr.parse_address("fd00:9::9")
    assert local.ipv6_address_for(on_eth1, "global") == parse_address("fd00:1::1")
    assert local.ipv6_address_for(on_eth1, "link") == parse_address("fe80::2")
    assert local.ipv6_address_for(distant, "global") == parse_address("fd00::1")
    assert local.ipv6_address_for(distant, "link") == b""


def test_the_kernel_is_written_once_for_each_change_and_in_slices(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(kernel_module, "SYNC_SLICE", 2)
    sync = Sync(export_filter=rejecting(NET_B))
    peer, reads = sync.learn(A, B, C), sync.kernel.reads
    assert (sync.write(), sync.protocol.busy) == ([kernel_route(NET_A, "10.0.0.9")], True)
    assert (len(sync.write()), sync.protocol.busy) == (2, False)
    peer.announce([A], route(peer, next_hop=parse_address("10.0.0.9"), med=1))
    peer.withdraw(0, [C])
    assert sync.write() == [kernel_route(NET_A, "10.0.0.9")]
    assert (sync.kernel.writes, sync.kernel.reads) == (3, reads)
    assert sync.protocol.channel.stats == Stats(
        exp_updates_received=4,
        exp_updates_filtered=1,
        exp_updates_accepted=2,
        exp_withdraws_accepted=1,
    )
    sync.protocol.reconfigure(sync.protocol.config)
    assert not sync.protocol.busy
    sync.protocol.reconfigure(replace(WRITING, disabled=True))
    assert sync.write() == []


def test_merged_next_hops_are_sorted_limited_and_include_the_best_one() -> None:
    unless_4 = lang.If(lang.Compare(Attr.NEXT_HOP, "!=", parse_address("10.0.0.4")), (Accept(),))
    for limit, hosts in {0: [9], 1: [9], 2: [2, 9], 16: [2, 3, 9]}.items():
        sync = Sync(merge_paths=limit, export_filter=Filter((unless_4,)))
        for host in (9, 4, 3, 3):
            sync.learn(A, host=host)
        sync.learn(A, host=5, local_pref=1)
        sync.write()
        sync.learn(A, host=2)
        assert sync.write() == [kernel_route(NET_A, *(f"10.0.0.{host}" for host in hosts))]


def test_a_tunnel_is_used_only_while_its_device_is_up() -> None:
    sync = Sync(export_filter=Filter((Set(Attr.KRT_TUNNEL, "tunl0"), Accept())))
    sync.learn(A)
    sync.rib.connect(str(NET_B))
    tunneled, plain = sync.write()
    assert tunneled.nexthops == (KernelNextHop(parse_address("10.0.0.9"), "tunl0", onlink=True),)
    assert plain.nexthops == (KernelNextHop(b"", "eth0"),)
    sync.kernel.nics = (nic("eth0"), nic("tunl0", up=False))
    assert sync.scan() == [plain, kernel_route(NET_A, "10.0.0.9")]


@pytest.mark.parametrize(
    ("protocol", "metric", "yields", "is_written"),
    [
        ("kernel", 0, False, False),
        ("kernel", 5, False, True),
        ("boot", 0, False, True),
        ("boot", 0, True, False),
        ("bird", 0, True, True),
    ],
)
def test_a_protected_route_of_the_same_metric_is_not_replaced_while_it_exists(
    protocol: str, metric: int, yields: bool, is_written: bool
) -> None:
    sync, ours = Sync(yields=yields), kernel_route(NET_A, "10.0.0.9")
    sync.kernel.table = [kernel_route(NET_A, protocol=protocol, metric=metric)]
    sync.learn(A)
    assert (ours in sync.write()) == is_written
    sync.kernel.table = []
    assert sync.scan() == [ours]


def test_only_the_first_alien_route_of_a_network_in_the_family_is_learned() -> None:
    sync = Sync(learn=True)
    routes = [
        kernel_route(NET6, protocol="boot"),
        kernel_route(NET_A, "10.0.0.7", metric=5, protocol="boot"),
        kernel_route(NET_A, "10.0.0.8", metric=6, protocol="boot"),
        kernel_route(NET_B, protocol="kernel"),
    ]
    sync.kernel.table = [*routes, kernel_route(NET_C)]
    assert sync.protocol.sources() == {A: "boot", B: "kernel"}
    assert sync.scan() == routes
    ((key, path),) = sync.protocol.channel.received.items()
    assert (key, path.attrs.preference, path.attrs.krt_metric) == (A, 10, 5)
    assert path.nexthops == (NextHop(parse_address("10.0.0.7"), "eth0"),)
    sync.protocol.reconfigure(replace(WRITING, learn=True, import_filter=rejecting(NET_A)))
    assert sync.rib.table.best(A) is None
    for config in (WRITING, replace(WRITING, learn=True, disabled=True)):
        sync.protocol.reconfigure(config)
        sync.scan()
        assert sync.protocol.channel.received == {}


def test_a_scan_restores_our_routes_and_removes_duplicates_unless_it_is_held() -> None:
    sync, ours = Sync(), kernel_route(NET_A, "10.0.0.9")
    sync.learn(A)
    sync.write()
    duplicate = ours._replace(metric=7)
    for tampered in ([], [kernel_route(NET_A)], [duplicate, ours], [ours, duplicate]):
        sync.kernel.table, sync.protocol.held = list(tampered), True
        assert (sync.scan(), sync.protocol.installed) == (tampered, {A: ours})
        sync.protocol.held = False
        assert sync.scan() == [ours]
    assert sync.kernel.writes == 5


def test_a_failed_write_is_remembered_and_repeated_after_the_next_scan() -> None:
    sync, ours = Sync(), kernel_route(NET_A, "10.0.0.9")
    peer = sync.learn(A)
    sync.kernel.error = "Network is down"
    assert (sync.write(), sync.protocol.rejected) == ([], {A: "Network is down"})
    sync.kernel.error = ""
    assert (sync.scan(), sync.protocol.rejected) == ([ours], {})
    sync.kernel.error = "busy"
    better = sync.learn(A, host=10)
    assert (sync.write(), sync.protocol.installed) == ([ours], {})
    peer.withdraw(0, [A])
    better.withdraw(0, [A])
    assert (sync.scan(), sync.protocol.rejected) == ([ours], {A: "busy"})
    sync.kernel.error = ""
    assert (sync.scan(), sync.protocol.installed) == ([], {})


def test_the_trace_of_the_kernel_protocol_has_each_scan_and_each_write() -> None:
    sync, trace = Sync(learn=True, merge_paths=2, export_filter=rejecting(NET_C)), Recorder()
    peer = sync.learn(A)
    sync.write()
    sync.protocol.set_trace(trace)

    def exports() -> list[tuple]:
        calls = trace.take("exported", "export_rejected")
        return [(what, key, *flags) for _, what, _afi, key, _path, *flags in calls]

    sync.kernel.table.append(kernel_route(NET_B, protocol="boot"))
    sync.scan()
    assert trace.take("event", "kernel", "pruning") == [
        ("event", "Scanning routing table"),
        ("kernel", B, "[alien] created"),
        ("kernel", A, "seen"),
        ("pruning",),
        ("event", "Pruning inherited routes"),
    ]
    del sync.kernel.table[0]
    sync.scan()
    assert trace.take("kernel", "exported") == [
        ("kernel", B, "[alien] seen"),
        ("kernel", A, "installing"),
    ]
    second = sync.learn(A, C, host=8)
    sync.write()
    assert exports() == [("replaced", A, True), ("filtered out", C, False)]
    second.withdraw(0, [A])
    sync.write()
    peer.withdraw(0, [A])
    sync.write()
    assert exports() == [("replaced", A, False), ("removed", A)]
    sync.protocol.set_trace(None)
    sync.learn(A)
    sync.scan()
    assert trace.take() == []


def test_each_local_protocol_reports_to_its_own_listener() -> None:
    config = {"direct": DirectConfig(), "kernel": KernelConfig(), "static": static()}
    host = Host(nic("eth0"), **config)
    traces = {name: Recorder() for name in ("static1", "direct1", "kernel1", "device1")}
    for name, trace in traces.items():
        host.local.set_trace(name, trace)
    host.kernel.nics = (nic("eth0", "10.0.0.1/24", mtu=9000),)
    host.configure(**config | {"static": static(StaticRoute(NET_A))})
    methods = {name: [call[0] for call in trace.take()] for name, trace in traces.items()}
    assert methods == {
        "static1": ["interface", "imported"],
        "direct1": ["interface", "address", "imported"],
        "kernel1": ["interface", "event", "pruning", "event", "export_rejected", "export_rejected"],
        "device1": ["event"],
    }


def test_addresses_are_traced_after_an_interface_comes_up_and_before_it_goes_down() -> None:
    up = nic("eth0", "10.0.0.1/24", "10.0.0.2/24", "fd00::1/64")
    down = replace(up, up=False)

    def addresses(*, added: bool) -> list[tuple]:
        return [
            ("address", each.address, each.length, "eth0", first, added)
            for each, first in zip(up.addresses, (True, False, True), strict=True)
        ]

    goes_up = [("interface", "eth0", "goes up"), *addresses(added=True)]
    goes_down = [*addresses(added=False), ("interface", "eth0", "goes down")]
    for before, after, expected in [
        ([], [up], goes_up),
        ([down], [up], goes_up),
        ([up], [down], goes_down),
        ([up], [], goes_down),
        ([], [down], [("interface", "eth0", "created")]),
        ([down], [], []),
        ([up], [up], []),
        ([up], [replace(up, running=False, mtu=9000)], [("interface", "eth0", "changes link")]),
        ([up], [replace(up, mtu=9000)], [("interface", "eth0", "changes MTU")]),
    ]:
        trace = Recorder()
        trace_interfaces(trace, before, after, with_addresses=True)
        assert trace.take() == expected
        trace_interfaces(trace, before, after, with_addresses=False)
        assert trace.take() == [call for call in expected if call[0] == "interface"]


def test_a_held_kernel_protocol_postpones_its_writes() -> None:
    sync = Sync()
    sync.protocol.held = True
    sync.learn(A)
    assert (sync.write(), sync.protocol.busy) == ([], False)
    sync.protocol.held = False
    assert sync.write() == [kernel_route(NET_A, "10.0.0.9")]


def test_a_new_listener_can_get_all_interfaces_without_a_direct_protocol() -> None:
    host, trace = Host(kernel=KernelConfig()), Recorder()
    host.local.set_trace("kernel1", trace)
    host.local.trace_interfaces("kernel1")
    host.local.trace_interfaces("static1")
    assert trace.take() == [("interface", "eth0", "goes up")]
