"""Which addresses a peer connects to, and when it tries again."""

from __future__ import annotations

import random

import pytest

from podwire.agents.weave.core.channel import MeshError
from podwire.agents.weave.core.mesh import targets as targets_module
from podwire.agents.weave.core.mesh.pace import Pace
from podwire.agents.weave.core.mesh.targets import Address, Link, Targets, TargetState


def targets_of(*configured: str) -> Targets:
    """Return targets with the default port 7 whose retries have no jitter."""
    rng = random.Random(0)
    rng.random = lambda: 0.5
    targets = Targets(7, rng)
    for text in configured:
        targets.add(text, Address.parse(text), 0.0)
    return targets


def choose(targets: Targets, now: float = 0.0, *, links=(), discovered=()) -> list[str]:
    return targets.choose(links, discovered, now, opens_first=lambda address: address != "z:7")


def test_a_port_is_a_decimal_number_of_16_bits() -> None:
    assert [Address.parse(text) for text in ("a", "a:65535")] == [("a", 0), ("a", 65535)]
    for text in ("", ":1", "a:", "a:b", "a:b:1", "a:65536", "a:000001", "a:٣"):
        with pytest.raises(MeshError, match=r"should be host\[:port\]"):
            Address.parse(text)


def test_an_inbound_connection_stands_in_for_a_peer_that_was_given_without_a_port() -> None:
    targets = targets_of("a", "b:7", "c", "d")
    links = [Link("a:40000", False), Link("b:40000", False), Link("c:8", True), Link("d:7", True)]
    assert choose(targets, links=links, discovered=["e:7"]) == ["b:7", "c:7", "e:7"]
    assert (choose(targets, links=links), targets.next_at()) == ([], None)
    assert [targets.is_configured(address) for address in ("a:7", "e:7")] == [True, False]


def test_a_peer_that_should_open_the_connection_gets_half_a_second() -> None:
    targets = targets_of("z")
    assert (choose(targets, 1.0), targets.next_at()) == ([], 1.5)
    assert choose(targets, 1.5) == ["z:7"]


def test_retries_back_off_until_a_connection_has_lasted_for_a_minute() -> None:
    targets, now, waits = targets_of("a"), 100.0, []
    for lifetime_s in (0, 0, 60, 61, 0):
        assert choose(targets, now) == ["a:7"]
        targets.connected("a:7")
        assert targets.by_address["a:7"].state is TargetState.CONNECTED
        now += lifetime_s
        targets.ended("a:7", "reset", now)
        waits.append(targets.next_at() - now)
        now = targets.next_at()
    assert waits == [2, 3, 4.5, 0, 2]


def test_a_final_error_ends_the_attempts_until_the_peer_is_configured_again() -> None:
    targets = targets_of("a", "b")
    choose(targets)
    targets.ended("b:7", "refused", 1000.0)
    targets.ended("a:7", "refused", 0.0)
    targets.ended("a:7", "ourself", 0.0, forever=True)
    assert (choose(targets, 999.0), targets.next_at()) == ([], 1000)
    targets.add("a", Address("a", 0), 500.0)
    assert choose(targets, 500.0) == ["a:7"]
    targets.ended("a:7", "refused", 500.0)
    assert targets.next_at() == 502


def test_a_target_that_is_not_needed_is_suspended_if_it_is_configured_and_else_dropped() -> None:
    targets = targets_of("a", "b")
    for address in choose(targets, discovered=["c:7"]):
        targets.ended(address, "refused", 0.0)
    targets.forget("b")
    choose(targets, links=[Link("a:40000", False)])
    targets.connected("b:7")
    targets.ended("b:7", "refused", 0.0)
    assert (list(targets.by_address), targets.next_at()) == (["a:7"], None)
    assert (choose(targets, 1.0), targets.next_at()) == ([], 2)


def test_the_number_of_targets_and_of_running_attempts_is_limited(monkeypatch) -> None:
    monkeypatch.setattr(targets_module, "MAX_TARGETS", 4)
    monkeypatch.setattr(targets_module, "MAX_ATTEMPTS", 2)
    targets = targets_of(*"abcde")
    assert (choose(targets), len(targets.by_address)) == (["a:7", "b:7"], 4)
    targets.connected("a:7")
    assert choose(targets) == ["c:7"]


def test_twenty_connections_are_admitted_together_and_then_twenty_a_second() -> None:
    pace = Pace()
    for now in (5.0, 50.0):
        delays = [pace.delay(now) for _ in range(22)]
        assert delays == pytest.approx([0] * 20 + [0.05, 0.1], abs=1e-9)
