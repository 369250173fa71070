"""The stream of protocol events, in virtual time."""

from __future__ import annotations

import asyncio
import contextlib
import random
import re
from collections import Counter
from itertools import permutations
from typing import Any

import pytest

import podwire
from podwire.agents import networks
from podwire.agents.pod_network import protocol as reports
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip
from podwire.map import protocol
from podwire.map.core.snapshot import View
from podwire.map.live import LiveMap
from tests.support.cluster.diagnosis import sh
from tests.support.paths import ROOT
from tests.support.protocol_view import Replay, now, stream_of, watching

NETWORKS = {"gossip": "alive", "weave": "established", "calico": "Established"}


def run(scenario, network="gossip", nodes=5):
    async def main():
        async with podwire.Cluster(nodes=nodes, network=network, time="virtual") as cluster:
            await asyncio.sleep(10)
            await scenario(cluster)

    podwire.run(main, time="virtual")


def is_healthy(replay, state):
    pairs = permutations(replay.ring, 2)
    return all((replay.belief(a, b), replay.via(a, b)) == (state, b) for a, b in pairs)


def test_a_cut_link_shows_the_indirect_probe_the_link_update_and_the_detour():
    async def scenario(cluster):
        async with watching(cluster) as replay:
            assert is_healthy(replay, "alive")
            async with cluster.cut("node-0", "node-2"):
                await replay.until(lambda: replay.via("node-0", "node-2") != "node-2")
                relay = replay.via("node-0", "node-2")
                address = (await cluster.topology()).by_name[relay].nic.addresses[0].ip
                routes = await sh(cluster, "node-0", "ip route")
                assert routes.count(f" via {format_ip(address)} ") == 2
                await asyncio.sleep(1)
                # Either end can be the first to miss an ack.
                passed_on = replay.find("sent", label="ack", tone="good")[0]
                helper, prober = passed_on["node"], passed_on["peer"]
                [silent] = {"node-0", "node-2"} - {prober}
                texts = iter(each.get("text") for each in replay.events)
                assert all(
                    text in texts
                    for text in (
                        "Injected: node-0 ↔ node-2 is cut",
                        f"{prober} got no ack from {silent} in time",
                        f"{prober} asks {helper} to ping {silent}",
                        f"{helper} pings {silent} for {prober}",
                        f"{helper} passes the ack of {silent} on to {prober}",
                        f"{prober} advertises that its link to {silent} is down",
                        f"{prober} sends packets for {silent} through {relay}",
                    )
                )
                [note] = replay.find("note", node="node-0", label="link update")
                assert note["update"] == "node-0 has 1 faulty link (incarnation 2)"
                learned = replay.find("belief", update=note["update"])
                assert len(learned) == 4
                assert all(each["source"] for each in learned)
            await replay.until(lambda: is_healthy(replay, "alive"))
            assert replay.find("note", text="node-0 advertises that all its links work again")
            assert not replay.find("belief", state="suspect")

    run(scenario)


def test_a_route_names_all_its_relays_also_when_only_a_later_one_changes():
    def route(replay):
        return replay.newest["route", "node-0", "node-4"]["text"].partition(" node-4 ")[2]

    async def scenario(cluster):
        async with (
            watching(cluster) as replay,
            cluster.cut("node-0", "node-2,node-3,node-4"),
            cluster.cut("node-1", "node-4"),
        ):
            await replay.until(lambda: route(replay) == "through node-1 and node-2")
            text = "node-0 advertises that its links to node-2, node-3 and node-4 are down"
            await replay.until(lambda: replay.find("note", text=text))
            async with cluster.cut("node-2", "node-4"):
                await replay.until(lambda: route(replay) == "through node-1 and node-3")

    run(scenario)


def test_the_link_tests_of_a_lossy_link_are_sampled_and_routine():
    async def scenario(cluster):
        async with watching(cluster) as replay, cluster.impair("node-0", "node-2", loss=30):
            await replay.until(lambda: replay.via("node-0", "node-2") != "node-2")
            await asyncio.sleep(1)
        texts = [each["text"] for each in replay.find("note", label="link update")]
        assert re.fullmatch(r"node-[02] advertises that its link to node-[02] is lossy", texts[0])
        assert {each.get("routine") for each in replay.find("sent", label="link test")} == {True}
        assert not replay.find("dropped")
        # A sample of only one end would show messages as lost on healthy links.
        for node, peer in permutations(("node-0", "node-1", "node-3", "node-4"), 2):
            sent = replay.find("sent", node=node, peer=peer, label="link test")
            assert len(sent) == len(
                replay.find("received", node=peer, peer=node, label="link test")
            )

    run(scenario)


def test_a_fallback_ping_over_tcp_explains_why_missed_acks_cause_no_suspicion():
    async def scenario(cluster):
        async with watching(cluster) as replay:
            await sh(cluster, "node-1", "iptables -I INPUT -p udp --dport 7946 -j DROP")
            await asyncio.sleep(10)
        assert replay.find("note", text="node-0 reaches node-1 with a fallback ping over TCP")
        assert not replay.find("belief", state="suspect")

    run(scenario, nodes=3)


def test_a_death_is_suspected_confirmed_and_spread_along_real_messages():
    async def scenario(cluster):
        async with watching(cluster) as replay, cluster.poweroff("node-3"):
            await replay.until(lambda: len(replay.find("belief", state="failed")) == 4)
            assert replay.status("node-3") == "down"
            first, *others = replay.find("belief", update="node-3 is suspect (incarnation 1)")
            origin = first["node"]
            asked = [e["peer"] for e in replay.find("sent", node=origin, label="ping-req")[:3]]
            assert "source" not in first
            assert first["text"] == (
                f"{origin} suspects node-3: no ack, directly or through "
                f"{asked[0]}, {asked[1]} and {asked[2]}"
            )
            assert len(others) == 3
            learned = [each for each in others if "source" in each]
            assert learned
            for each in learned:
                assert f"learns from {each['source']} that node-" in each["text"]
                assert replay.find("received", node=each["node"], peer=each["source"], t=each["t"])
            assert replay.find("sent", peer=origin, label="nack", tone="bad")
            *timers, cancelled = replay.find("timer", node=origin)
            lengths = [each["until"] - each["since"] for each in timers]
            assert lengths == pytest.approx([24, 11.4, 4], abs=0.1)
            assert "until" not in cancelled
            (failed,) = replay.find("belief", node=origin, state="failed")
            assert failed["t"] == pytest.approx(timers[-1]["until"], abs=0.01)
            assert not replay.via(origin, "node-3")
            # A later viewer is not told who found it out.
            async with watching(cluster) as late:
                texts = {each["text"][7:] for each in late.find("belief", peer="node-3")}
                assert texts == {"knows that node-3 has failed (incarnation 1)"}

    run(scenario)


def test_the_sides_of_a_partition_disagree_until_they_refute():
    async def scenario(cluster):
        async with watching(cluster) as replay:
            async with cluster.cut("node-0,node-1", "node-2,node-3,node-4"):
                await replay.until(lambda: replay.belief("node-0", "node-2") == "failed")
                await replay.until(lambda: replay.belief("node-3", "node-1") == "failed")
                assert replay.belief("node-3", "node-2") == replay.belief("node-0", "node-1")
            await replay.until(lambda: is_healthy(replay, "alive"))
            update = replay.find("note", node="node-2", label="refuted")[-1]["update"]
            assert len({each["node"] for each in replay.find("belief", update=update)}) == 4
            async with watching(cluster) as late:
                assert late.find(
                    "note", node="node-2", label="refuted", update=update, routine=True
                )

    run(scenario)


@pytest.mark.thorough("gossip", "calico")
@pytest.mark.parametrize("network", NETWORKS)
def test_the_replayed_events_equal_a_new_snapshot_after_random_faults(network):
    rng, names = random.Random(network), [f"node-{number}" for number in range(4)]
    daemon = networks.find(network).units[0]

    async def scenario(cluster):
        faults = [
            (lambda a, b: cluster.cut(a, b), "up"),
            (lambda a, b: cluster.poweroff(a), "down"),
            (lambda a, b: cluster.hang(a), "hung"),
            (lambda a, b: cluster.crash(f"{a}/{daemon}"), "down"),
            (lambda a, b: cluster.hang(f"{a}/{daemon}"), "hung"),
        ]
        async with watching(cluster) as replay:
            for fault, status in rng.sample(faults, len(faults)):
                a, b = rng.sample(names, 2)
                async with fault(a, b):
                    await asyncio.sleep(rng.uniform(4, 8))
                    assert replay.status(a) == status
                    async with watching(cluster) as fresh:
                        await asyncio.sleep(1)
                    old, new = replay.at(now() - 0.7), fresh.at(now() - 0.7)
                    for pair in permutations(names, 2):
                        if new.status(pair[0]) == "up":
                            assert old.belief(*pair) == new.belief(*pair)
                            assert old.via(*pair) == new.via(*pair)
                await replay.until(lambda: {*map(replay.status, names)} == {"up"})
                await replay.until(lambda: is_healthy(replay, NETWORKS[network]))
        sent = Counter((e["node"], e["peer"], e["label"]) for e in replay.find("sent"))
        received = Counter((e["peer"], e["node"], e["label"]) for e in replay.find("received"))
        assert len(received) > len(names)
        assert {label for *_, label in sent} <= replay.lines[0]["protocol"]["messages"].keys()
        assert {name for each in sent + received for name in each[:2]} == {*names}

    run(scenario, network, len(names))


def test_weave_loses_heartbeats_gossips_its_topology_and_takes_two_hops():
    async def scenario(cluster):
        async with watching(cluster) as replay, cluster.cut("node-0", "node-2"):
            await replay.until(lambda: replay.via("node-0", "node-2") == "node-1")
            await asyncio.sleep(1)
            _, silent, closed, *_ = replay.find("belief", node="node-0", peer="node-2")
            assert (silent["state"], silent["tone"]) == ("silent", "warn")
            timer = replay.find("timer", node="node-0", peer="node-2")[0]
            assert closed["t"] == pytest.approx(timer["until"], abs=reports.INTERVAL_S)
            assert replay.find("sent", node="node-0", peer="node-2", label="heartbeat")
            assert not replay.find("received", node="node-2", peer="node-0")
            (note,) = replay.find("note", node="node-0", routine=None)
            assert replay.find("belief", node="node-1", source="node-0", update=note["update"])
            assert replay.find("received", node="node-1", peer="node-0", label="topology")

    run(scenario, "weave", 3)


@pytest.mark.thorough("45", "65")
@pytest.mark.parametrize("wait_s", [45, 55, 65])
def test_weave_counts_down_to_the_moment_at_which_the_connection_closes(wait_s):
    async def scenario(cluster):
        async with watching(cluster) as replay:
            await asyncio.sleep(wait_s)
            assert not replay.find("belief", state="silent")
            async with cluster.cut("node-0", "node-1"):
                await replay.until(lambda: replay.belief("node-0", "node-1") == "unreachable")
        *_, running, ended = replay.find("timer", node="node-0")
        assert ended["t"] == pytest.approx(running["until"], abs=0.3)

    run(scenario, "weave", 2)


def test_bgp_shows_its_hold_timer_and_a_session_from_notification_to_established():
    async def scenario(cluster):
        async with watching(cluster) as replay:
            async with cluster.hang("node-1/bird"):
                await replay.until(lambda: replay.find("sent", label="NOTIFICATION"))
            (sent,) = replay.find("sent", node="node-0", label="NOTIFICATION")
            assert sent["text"] == "node-0 sends NOTIFICATION to node-1: Hold timer expired"
            hold = replay.find("timer", node="node-0", label="BGP hold timer")[0]
            assert sent["t"] == pytest.approx(hold["until"], abs=0.01)
            await asyncio.sleep(1)
            await replay.until(lambda: is_healthy(replay, "Established"), 600)
            states = [each["state"] for each in replay.find("belief", node="node-0")]
            assert states[-3:] == ["OpenSent", "OpenConfirm", "Established"]
            labels = {each["label"] for each in replay.find("received", node="node-0")}
            assert labels >= {"OPEN", "KEEPALIVE", "UPDATE"}

    run(scenario, "calico", 2)


@pytest.mark.thorough("gossip", "weave")
@pytest.mark.parametrize("network", NETWORKS)
def test_without_a_viewer_no_report_exists_and_no_hook_runs(network, monkeypatch):
    calls = Counter()
    for name in ("__init__", "compare", "message"):
        real = getattr(reports.ProtocolReport, name)

        def counted(*args, name=name, real=real):
            calls[name] += 1
            return real(*args)

        monkeypatch.setattr(reports.ProtocolReport, name, counted)

    async def scenario(cluster):
        machines = cluster._machines
        live = LiveMap(cluster._api.client, machines.status, machines.transport, clock=now)
        async with contextlib.aclosing(live.frames(View())) as frames:
            assert (await anext(frames))["protocol"] == networks.find(network).protocol_view[0]
        await live.aclose()
        assert not calls
        async with watching(cluster):
            await asyncio.sleep(70)
        await asyncio.sleep(1)
        assert calls["__init__"] == 2
        assert calls["message"]
        calls.clear()
        await asyncio.sleep(70)
        assert not calls
        assert not [each for each in asyncio.all_tasks() if each.get_name().startswith("map.")]

    run(scenario, network, 2)


def test_a_large_cluster_is_limited_to_the_wanted_and_the_faulty_nodes(monkeypatch):
    monkeypatch.setattr(protocol, "MAX_NODES", 3)

    async def scenario(cluster):
        async with cluster.poweroff("node-3"), watching(cluster, "node-4") as replay:
            await replay.until(lambda: replay.belief("node-4", "node-3") == "failed")
        assert (replay.ring, replay.lines[0]["omitted"]) == (["node-0", "node-3", "node-4"], 2)
        named = {each.get(key) for each in replay.events for key in ("node", "peer")}
        assert named == {None, *replay.ring}

    run(scenario)


@pytest.mark.parametrize(("fault", "target"), [("poweroff", "node-4"), ("crash", "node-4/gossip")])
def test_a_node_that_fails_later_gets_a_place_on_a_full_ring(monkeypatch, fault, target):
    monkeypatch.setattr(protocol, "MAX_NODES", 3)

    async def scenario(cluster):
        async with watching(cluster, "node-2") as replay:
            assert replay.ring == ["node-0", "node-1", "node-2"]
            async with getattr(cluster, fault)(target):
                await replay.until(lambda: replay.belief("node-0", "node-4") == "failed")
                assert replay.ring == ["node-0", "node-2", "node-4"]
                assert replay.status("node-4") == "down"
            # It keeps its place, so that its recovery can be watched.
            await replay.until(lambda: replay.belief("node-0", "node-4") == "alive")
            assert sum("nodes" in line for line in replay.lines) == 2

    run(scenario)


def test_a_node_reports_what_it_drops_and_still_delivers_its_beliefs(monkeypatch):
    monkeypatch.setattr(reports, "MAX_EVENTS", 3)
    monkeypatch.setattr(reports, "MAX_MESSAGES", 2)

    async def scenario(cluster):
        async with watching(cluster) as replay, cluster.poweroff("node-3"):
            await replay.until(lambda: len(replay.find("belief", state="failed")) == 4)
        assert all(each["count"] > 0 for each in replay.find("dropped"))
        assert replay.find("dropped")
        assert max(len(each["events"]) for each in replay.lines) <= 5 * 8

    run(scenario)


def test_a_viewer_that_stalls_gets_new_snapshots_instead_of_a_backlog(monkeypatch):
    monkeypatch.setattr(protocol, "MAX_PENDING", 100)

    async def scenario(cluster):
        replay = Replay()
        async with contextlib.aclosing(stream_of(cluster).lines()) as lines:
            replay.add(await anext(lines))
            await asyncio.sleep(10)
            async with cluster.poweroff("node-3"):
                await asyncio.sleep(30)
                for _ in range(10):
                    replay.add(await anext(lines))
        assert len(replay.lines[1]["events"]) < 130
        assert {each["node"] for each in replay.find("dropped")} == {*replay.ring}
        assert replay.belief("node-0", "node-3") == "failed"

    run(scenario)


@pytest.mark.parametrize(
    ("network", "error"),
    [
        (str(ROOT / "examples/own-network/static_routes.py"), "has no protocol view"),
        ("gossip", "has no node 'node-9'"),
    ],
    ids=["custom", "gossip"],
)
def test_an_impossible_view_is_rejected(network, error):
    async def scenario(cluster):
        with pytest.raises(UsageError, match=error):
            await anext(stream_of(cluster).lines(["node-9"]))

    run(scenario, network, 1)


@pytest.mark.podwire(time="virtual", nodes=4, racks=2, network="calico")
async def test_routers_report_their_sessions_and_messages(podwire_cluster: podwire.Cluster) -> None:
    async with watching(podwire_cluster, "spine-1") as replay:
        assert replay.lines[0]["tiers"] == [
            ["node-0", "node-2", "node-1", "node-3"],
            ["tor-0", "tor-1"],
            ["spine-0", "spine-1"],
        ]
        for node, peer in (("node-0", "tor-0"), ("tor-0", "node-0"), ("spine-1", "tor-1")):
            assert replay.belief(node, peer) == "Established"
        async with podwire_cluster.crash("node-0/bird"):
            await replay.until(lambda: replay.belief("tor-0", "node-0") != "Established")
        await replay.until(lambda: replay.find("sent", node="tor-0", peer="node-0", label="OPEN"))
        await replay.until(lambda: replay.find("received", node="node-0", label="UPDATE"))


@pytest.mark.thorough("weave", "calico")
@pytest.mark.parametrize(
    "options",
    [{"network": "gossip"}, {"network": "calico", "racks": 2}, {"network": "weave"}],
    ids=lambda options: options["network"],
)
def test_a_subscription_changes_no_later_message(options: dict[str, Any]) -> None:
    """The daemons' timers have random jitter, so one more random number would move them all."""

    async def later_messages(*, is_watched_before: bool) -> list[tuple[float, str, str, str]]:
        async with podwire.Cluster(time="virtual", nodes=3, **options) as cluster:
            started_at = now()
            async with contextlib.AsyncExitStack() as stack:
                if is_watched_before:
                    await stack.enter_async_context(watching(cluster))
                await asyncio.sleep(started_at + 2 - now())
                async with cluster.cut("node-0", "node-1"):
                    await asyncio.sleep(started_at + 7 - now())
            await asyncio.sleep(started_at + 8 - now())
            async with watching(cluster) as replay:
                await asyncio.sleep(12 if options["network"] == "weave" else 4)
        sent = replay.find("sent")
        return sorted((each["t"], each["node"], each["peer"], each["label"]) for each in sent)

    unwatched = podwire.run(lambda: later_messages(is_watched_before=False), time="virtual", seed=0)
    watched = podwire.run(lambda: later_messages(is_watched_before=True), time="virtual", seed=0)
    assert unwatched
    assert watched == unwatched
