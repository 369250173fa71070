"""The network's fields in the cluster file, and the keys that a node keeps."""

from __future__ import annotations

import base64
import logging
import random
from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from podwire.agents.gossip.core.links.policy import LinkPolicy
from podwire.agents.gossip.core.settings import PROFILES, GossipSettings
from podwire.agents.gossip.network import Gossip
from podwire.agents.gossip.node.keys import KeyFile, generated_key
from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from pathlib import Path

OLD, NEW = bytes(16), bytes(range(32))


def read(fields: str) -> Gossip:
    network = load_spec(f"network: {{type: gossip, {fields}}}").network
    assert isinstance(network, Gossip)
    return network


def test_all_fields_are_read() -> None:
    assert (read("").serf, read("").profile, read("").encryption) == (True, "lan", False)
    one, other = (base64.b64encode(key).decode() for key in (OLD, NEW))
    network = read(f"serf: false, profile: fast, encryption: ['{one}', '{other}']")
    assert (network.serf, network.profile, network.encryption) == (False, "fast", (OLD, NEW))
    assert read(f"encryption: '{other}'").encryption == (NEW,)
    assert read("encryption: true").encryption is True


@pytest.mark.parametrize(
    ("interval", "timeout_s"), [("600ms", 0.5), ("500ms", 0.25), ("15ms", 0.01)]
)
def test_an_unset_probe_timeout_fits_the_interval(interval: str, timeout_s: float) -> None:
    assert read(f"probeInterval: {interval}").settings.probe_timeout_s == timeout_s


def test_each_protocol_field_sets_its_setting() -> None:
    network = read(
        "probeInterval: 2s, probeTimeout: 250ms, indirectProbes: 0, suspicionMultiplier: 5, "
        "gossipInterval: 125ms, gossipFanout: 6, retransmitMultiplier: 7, pushPullInterval: 1m, "
        "gossipToDeadTime: 0, behavior: memberlist"
    )
    assert network.settings == GossipSettings(
        probe_interval_s=2.0,
        probe_timeout_s=0.25,
        indirect_probes=0,
        suspicion_multiplier=5,
        gossip_interval_s=0.125,
        gossip_members=6,
        transmit_multiplier=7,
        sync_interval_s=60.0,
        gossip_to_dead_s=0.0,
        extensions=False,
    )
    assert read("lifeguard: {localHealth: false}").settings == GossipSettings(local_health=False)
    assert read("lifeguard: {buddySystem: false}").settings == GossipSettings(buddy_system=False)
    without_confirmations = GossipSettings(dynamic_suspicion=False)
    assert read("lifeguard: {dynamicSuspicion: false}").settings == without_confirmations


@pytest.mark.parametrize("profile", PROFILES)
def test_absent_fields_keep_the_values_of_the_profile(profile: str) -> None:
    assert read(f"profile: {profile}, lifeguard: {{}}").settings == PROFILES[profile]
    overridden = read(f"profile: {profile}, gossipFanout: 9").settings
    assert overridden == replace(PROFILES[profile], gossip_members=9)


@pytest.mark.parametrize(
    ("fields", "reroutes"),
    [
        ("profile: lan", True),
        ("rerouteNodeTraffic: true", True),
        ("rerouteNodeTraffic: false", False),
        ("behavior: memberlist, rerouteNodeTraffic: false", False),
    ],
)
def test_node_traffic_is_rerouted_unless_that_is_disabled(fields: str, reroutes: bool) -> None:
    assert read(fields).settings.reroutes_node_traffic is reroutes


def test_the_hold_down_reaches_the_links() -> None:
    assert LinkPolicy.of(read("flapHoldDown: 1m").settings).hold_down_s == 60


def test_the_smallest_suspicion_multiplier_expects_no_confirmation() -> None:
    settings = read("suspicionMultiplier: 1").settings
    assert settings.suspicion_s(5, settings.expected_confirmations(5), 0) == 1.0


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ("encryption: secret", r"network\.encryption: expected true, false, or keys of 16, 24"),
        ("encryption: [5]", r"network\.encryption: expected"),
        ("encryption: []", r"network\.encryption: the list is empty"),
        ("profile: slow", r"network\.profile: 'slow' is not one of lan, wan, local, fast"),
        ("behavior: memberlist, metric: latency", r"network\.metric: has no effect"),
        ("behavior: memberlist, flapHoldDown: 5s", r"network\.flapHoldDown: has no effect"),
        ("behavior: memberlist, rerouteNodeTraffic: true", r"rerouteNodeTraffic: has no effect"),
        ("serf: maybe", r"network\.serf: expected true or false"),
        ("probeInterval: 2", r"network\.probeInterval: 2 is not a duration: the unit is missing"),
        ("probeTimeout: 0.5", r"network\.probeTimeout: .* the unit is missing, as in 0\.5s"),
        ("gossipInterval: 1ms", r"network\.gossipInterval: '1ms' is not a duration of at least"),
        ("pushPullInterval: 25h", r"network\.pushPullInterval: must be at most 24h"),
        ("probeTimeout: 1s", r"network\.probeTimeout: .* than probeInterval \(1s, from the prof"),
        ("probeInterval: 10ms", r"network\.probeInterval: must be longer than the shortest probeT"),
        ("gossipFanout: 0", r"network\.gossipFanout: must be between 1 and 32, got 0"),
        ("behavior: serf", r"network\.behavior: 'serf' is not one of podwire, memberlist"),
        ("lifeguard: false", r"network\.lifeguard: expected a mapping"),
        ("lifeguard: {buddy: true}", r"network\.lifeguard\.buddy: unknown field"),
        (
            "profile: fast, lifeguard: {dynamicSuspicion: true}",
            r"network\.lifeguard\.dynamicSuspicion: has no effect with a suspicionMultiplier of 2",
        ),
        ("key: x", r"network\.key: unknown field \(known: .*encryption"),
    ],
)
def test_an_error_names_the_field_and_never_the_key(fields: str, reason: str) -> None:
    with pytest.raises(UsageError, match=reason) as raised:
        read(fields)
    assert "secret" not in str(raised.value)


def test_a_node_keeps_its_saved_keys_until_the_cluster_file_changes_them(
    tmp_path: Path,
) -> None:
    path, log, rng = tmp_path / "var/keys.json", logging.getLogger("test"), random.Random(0)
    file = KeyFile(path, [OLD], log)
    assert file.open(rng).keys == (OLD,)
    file.save([NEW])
    assert path.stat().st_mode & 0o777 == 0o600
    assert KeyFile(path, [OLD], log).open(rng).keys == (NEW,)
    assert KeyFile(path, [NEW, OLD], log).open(rng).keys == (NEW, OLD)
    path.write_text("{")
    assert KeyFile(path, [OLD], log).open(rng).keys == (OLD,)
    assert len(generated_key("token")) == 32
    assert generated_key("token") != generated_key("other")


def test_profiles_are_serf_s() -> None:
    assert PROFILES["lan"].suspicion_s(50, 2, 2) == pytest.approx(6.8, abs=0.01)
    assert PROFILES["wan"].transmit_limit(5) == 4
    assert PROFILES["local"].probe_timeout_s == 0.2
