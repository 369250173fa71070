"""What a speaker explains about the routes to an address, and speakers that converge in memory."""

from __future__ import annotations

from dataclasses import replace

import pytest

from podwire.agents.bird.core import reasons
from podwire.agents.bird.core.config import (
    AddPaths,
    DirectConfig,
    KernelConfig,
    StaticConfig,
    StaticRoute,
)
from podwire.agents.bird.core.filters.language import ACCEPT_ALL, REJECT_ALL
from podwire.agents.bird.core.messages.attribute_encoder import attribute
from podwire.agents.bird.core.messages.message import UPDATE
from podwire.agents.bird.core.net import Afi, Net
from podwire.agents.bird.core.replica import MemoryKernel, converge
from podwire.agents.bird.core.speaker import Speaker
from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.net.addr import format_ip, parse_address
from tests.support.bgp.bgp_core import (
    NET_A,
    NET_B,
    A,
    B,
    Bench,
    FakeKernel,
    FixedRandom,
    kernel_route,
    nic,
    rejecting,
    sequence,
    words,
)
from tests.support.bgp.bgp_restarts import INSIDE, capable
from tests.support.bgp.bgp_speakers import FAST, bgp, channel, speaker_config
from tests.support.bgp.bgp_updates import update

# An address in NET_A.
POD = parse_address("192.168.1.7")
DEFAULT, WIDE = Net.parse("0.0.0.0/0"), Net.parse("192.168.0.0/16")
DISABLED_DIRECT = {"direct": DirectConfig(disabled=True)}


def rejections(bench: Bench) -> list[reasons.Rejection]:
    return list(reasons.rejections(bench.speaker, POD, format_ip))


def disabled(bench: Bench, address: int = POD, *, forwards: bool = True) -> list[str]:
    """Return the arguments of the ``birdc enable`` commands that the reasons suggest."""
    found = reasons.disabled_protocols(bench.speaker, "n1", address, forwards=forwards)
    return [reason.commands[0][-1] for reason in found]


def test_the_best_route_is_the_most_specific_one_but_never_the_default() -> None:
    nets = ["0.0.0.0/0", "128.0.0.0/1", str(NET_A), "192.168.1.7/32"]
    for count, expected in enumerate([None, *nets[1:]], 1):
        best = reasons.best_route(Bench(daemon={"routes": nets[:count]}).speaker, POD)
        assert (best and str(best[0])) == expected


@pytest.mark.parametrize("path_id", [b"", words(5)])
def test_an_import_filter_is_blamed_only_for_rejected_routes_that_cover_the_address(
    path_id: bytes,
) -> None:
    ipv4 = channel(import_filter=rejecting(NET_A, NET_B, DEFAULT), add_paths=AddPaths.ON)
    bench = Bench(ipv4=replace(ipv4, export_filter=REJECT_ALL))
    bench.establish(capable(add_path=((1, 2),) if path_id else ()))
    bench.announce(*(path_id + key for key in (DEFAULT.key, WIDE.key, A, B)))
    assert rejections(bench) == [(NET_A, "import from", "10.0.0.9")]


def test_an_export_filter_is_blamed_only_with_a_session_and_a_route() -> None:
    daemon = {"routes": [str(NET_A)], "kernel": KernelConfig()}
    bench = Bench(daemon=daemon, ipv4=channel(export_filter=REJECT_ALL))
    assert rejections(bench) == []
    assert rejections(bench.establish()) == [(NET_A, "export to", "10.0.0.9")]
    protocols = (bgp("down", "10.0.0.8"), bench.peer.config)
    bench.speaker.configure(replace(bench.speaker.config, bgp=protocols), now=100)
    assert rejections(bench) == [(NET_A, "export to", "10.0.0.9")]
    assert rejections(Bench(daemon=daemon).establish()) == []
    assert rejections(Bench(daemon={"kernel": KernelConfig()}).establish()) == []
    only_ipv6 = Bench(daemon=daemon, ipv4=None, ipv6=channel())
    assert rejections(only_ipv6.establish(capable(families=(2,)))) == []


def test_the_kernels_filter_is_blamed_for_a_learned_route() -> None:
    bench = Bench(daemon={"kernel": KernelConfig()}).establish()
    bench.announce(A)
    assert rejections(bench) == [(NET_A, "export to", "the kernel")]
    bench.reconfigure(daemon={"kernel": KernelConfig(export_filter=ACCEPT_ALL)})
    assert rejections(bench) == []


def test_the_preference_lists_each_distinct_offer_of_a_peer_best_first() -> None:
    assert reasons.preference(Bench().speaker, POD, format_ip) == ""
    bench = Bench(daemon={"routes": [str(NET_A)]}, ipv4=channel(add_paths=AddPaths.ON))
    assert reasons.preference(bench.speaker, POD, format_ip) == ""
    bench.establish(capable(add_path=((1, 2),))).announce(words(1) + A, words(2) + A)
    bench.send(UPDATE, update(attribute(0x40, 2, sequence(7, 8)) + INSIDE, words(3) + A))
    assert reasons.preference(bench.speaker, POD, format_ip) == (
        "learns 192.168.1.0/24 from 10.0.0.9 (AS path empty), 10.0.0.9 (AS path 7 8)"
    )


def test_a_disabled_static_protocol_matters_for_its_own_networks() -> None:
    routes = (StaticRoute(NET_A), StaticRoute(Net.parse("fd00::/64")))
    daemon = {"static": (StaticConfig(routes, disabled=True),)}
    bench = Bench(daemon=daemon)
    assert reasons.disabled_protocols(bench.speaker, "n1", POD, forwards=False) == [
        Reason(
            "route-missing",
            "The protocol static1 of n1's BIRD is disabled with birdc, so it does not announce its"
            " own routes.",
            "Enable it",
            [("podwire", "exec", "n1", "--", "birdc", "enable", "static1")],
        )
    ]
    assert disabled(bench, POD + 256) == disabled(Bench(daemon={"routes": [str(NET_A)]})) == []
    bird6 = Bench(daemon=daemon | {"afi": Afi.IPV6}).speaker
    (reason,) = reasons.disabled_protocols(bird6, "n1", parse_address("fd00::7"), forwards=False)
    assert "birdc6" in reason.commands[0]


def test_a_disabled_kernel_protocol_matters_for_learned_routes_on_a_forwarding_machine() -> None:
    bench = Bench(daemon={"kernel": KernelConfig(disabled=True), "routes": [str(NET_B)]})
    assert disabled(bench) == disabled(bench, POD + 256) == []
    bench.establish().announce(A)
    assert (disabled(bench), disabled(bench, forwards=False)) == (["kernel1"], [])
    bench.reconfigure(daemon={"kernel": KernelConfig()})
    assert disabled(bench) == []


def test_a_disabled_direct_protocol_matters_for_next_hops_links_and_own_addresses() -> None:
    kernel = FakeKernel(nic("eth0", "10.0.0.1/24", "10.5.0.1/32"))
    bench = Bench(kernel=kernel, daemon=DISABLED_DIRECT | {"routes": [str(NET_B)]})
    on_link, own = parse_address("10.0.0.7"), parse_address("10.5.0.1")
    assert disabled(bench) == disabled(bench, POD + 256) == []
    bench.establish().announce(A)
    assert disabled(bench) == disabled(bench, on_link) == disabled(bench, own) == ["direct1"]
    bench.reconfigure(daemon={"direct": DirectConfig()})
    assert disabled(bench, on_link) == []


def test_several_protocols_that_were_disabled_by_hand_are_enabled_together() -> None:
    on_link = parse_address("10.0.0.7")
    bench = Bench(kernel=FakeKernel(), daemon=DISABLED_DIRECT, disabled=True)
    assert disabled(bench, on_link) == ["direct1"]
    bench.reconfigure(disabled=False)
    bench.speaker.disable("x", now=100)
    (reason,) = reasons.disabled_protocols(bench.speaker, "n1", on_link, forwards=True)
    assert reason.cause == "2 protocols of n1's BIRD are disabled with birdc."
    assert (disabled(bench, on_link), disabled(bench)) == (["all"], [])


def test_a_kernel_in_memory_finds_the_most_specific_fixed_or_installed_route() -> None:
    wide, narrow = kernel_route(WIDE, protocol="boot"), kernel_route(NET_A)
    kernel = MemoryKernel([], [wide])
    kernel.replace(narrow)
    assert [kernel.lookup(net) for net in (NET_A, NET_B, DEFAULT)] == [narrow, wide, None]
    kernel.delete(narrow)
    assert kernel.routes() == [wide]


def test_a_dial_succeeds_once_an_earlier_session_has_brought_its_route() -> None:
    """Speakers 1, 2 and 3 form a chain, and 1 can dial 4 only with the route of 3."""
    neighbors = {1: [4, 2, 5], 2: [1, 3], 3: [2], 4: [1], 5: []}
    timers = replace(FAST, first_delay_s=0.0)
    speakers = {}
    for number, others in neighbors.items():
        peers = [
            bgp(
                f"to{n}",
                f"10.0.0.{n}",
                local_as=number,
                peer_as=n,
                passive=n < number,
                timers=timers,
            )
            for n in others
        ]
        config = speaker_config(f"10.0.0.{number}", peers, [f"192.168.{number}.0/24"])
        speakers[f"10.0.0.{number}"] = Speaker(config, FixedRandom(), now=0.0)

    def known(name: str) -> list[int]:
        return sorted(key[3] for key in speakers[name].tables[Afi.IPV4].routes)

    def listener(name: str, dial) -> str:
        target = format_ip(dial.neighbor)
        return "" if target == "10.0.0.4" and 3 not in known(name) else target

    converge(speakers, listener)
    assert [known(name) for name in speakers] == [[1, 2, 3, 4]] * 4 + [[5]]


def unusable(bench: Bench) -> list[reasons.UnusableRoute]:
    return list(reasons.unusable_routes(bench.speaker, POD, format_ip))


def announce_looped(bench: Bench, *keys: bytes) -> None:
    path = attribute(0x40, 2, sequence(bench.peer.config.local_as))
    origin, next_hop = attribute(0x40, 1, b"\0"), attribute(0x40, 3, bytes([10, 0, 0, 9]))
    bench.send(UPDATE, update(origin + path + next_hop, b"".join(keys)))


def test_a_looped_route_counts_only_if_it_is_more_specific_than_the_best() -> None:
    looped = (NET_A, "10.0.0.9", "AS_PATH contains the local AS")
    for own, expected in (([], [looped]), ([str(WIDE)], [looped]), ([str(NET_A)], [])):
        bench = Bench(daemon={"routes": own}).establish()
        announce_looped(bench, DEFAULT.key, A, B)
        assert unusable(bench) == expected


def test_a_looped_route_is_forgotten_with_its_replacement_or_its_session() -> None:
    bench = Bench().establish()
    for end in (lambda: bench.announce(A), bench.lose):
        announce_looped(bench, A)
        assert bench.peer.exchange.channels[Afi.IPV4].invalid
        end()
        assert not bench.peer.exchange.channels[Afi.IPV4].invalid


def test_a_route_with_an_unreachable_next_hop_is_unusable() -> None:
    kernel = FakeKernel(nic("eth0", "10.0.0.1/24"))
    bench = Bench(kernel=kernel, daemon={"direct": DirectConfig()}).establish()
    bench.announce(A)
    assert unusable(bench) == []
    far = INSIDE.replace(bytes([10, 0, 0, 9]), bytes([203, 0, 113, 9]))
    bench.send(UPDATE, update(far, A))
    assert unusable(bench) == [(NET_A, "10.0.0.9", "NEXT_HOP is unreachable")]
