"""Whether a change lets a flow get further, which decides if a remedy may delete something."""

from __future__ import annotations

from itertools import combinations

import pytest

from podwire.diagnosis.core.datapath.progress import dropping_rules, effect_of
from podwire.diagnosis.core.model.attempt import Effect, Exchange, Failure, Flow
from tests.support.diagnosis import packets
from tests.support.diagnosis.packets import CLIENT, NODE_0, NODE_1, WEB, drop, lost, scene

FLOW = Flow("node-0", packets.CLIENT_IP, packets.WEB_IP, 80, "tcp")
IN_CLIENT = lost(packets.step(CLIENT, "sent"), drop(CLIENT, "no_route"))
AT_NODE_0 = lost(*packets.TO_NODE_0, drop(NODE_0, "no_route"))
AT_NODE_1 = lost(*packets.TO_NODE_1, drop(NODE_1, "no_route"))
# In the order in which a connection passes these points.
LOSSES = {
    "client": IN_CLIENT,
    "own node": AT_NODE_0,
    "server's node": AT_NODE_1,
    "closed port": lost(*packets.TO_WEB, drop(WEB, "no_socket")),
    "reply": lost(
        *packets.REQUEST, *packets.REPLY_TO_NODE_1, *packets.as_reply(drop(NODE_1, "no_route"))
    ),
    "large segment": lost(*packets.TO_NODE_0, drop(NODE_0, "too_big"), purpose="full-size"),
}


def failure(*paths: Exchange, share: float = 1.0) -> Failure:
    return Failure(FLOW, paths, share)


@pytest.mark.parametrize(
    ("before", "after", "effect"),
    [
        (None, None, Effect.NONE),
        (failure(AT_NODE_0), None, Effect.REPAIRS),
        (None, failure(AT_NODE_0, share=0.1), Effect.BREAKS),
        (failure(AT_NODE_0, share=0.5), failure(AT_NODE_1), Effect.BREAKS),
        (failure(AT_NODE_1), failure(AT_NODE_0, share=0.5), Effect.FURTHER),
        (failure(), failure(AT_NODE_1), Effect.NONE),
        (failure(AT_NODE_0), failure(), Effect.NONE),
    ],
)
def test_the_share_of_failures_decides_first(
    before: Failure | None, after: Failure | None, effect: Effect
) -> None:
    assert effect_of(before, after, scene()) is effect


@pytest.mark.parametrize(("earlier", "later"), list(combinations(LOSSES, 2)))
def test_only_a_later_milestone_is_further(earlier: str, later: str) -> None:
    first, second = failure(LOSSES[earlier]), failure(LOSSES[later])
    assert effect_of(first, second, scene()) is Effect.FURTHER
    assert effect_of(second, first, scene()) is Effect.NONE
    assert effect_of(second, second, scene()) is Effect.NONE


def test_a_packet_that_is_lost_on_an_unrelated_machine_is_not_further() -> None:
    misrouted = lost(*packets.TO_WIRE, drop(packets.NODE_2, "no_route"))
    assert effect_of(failure(AT_NODE_0), failure(misrouted), scene()) is Effect.NONE


def test_the_translation_of_a_service_address_is_further() -> None:
    untranslated = drop(NODE_0, "no_route", header=packets.TO_SERVICE)
    before = lost(*packets.SERVICE_TO_NODE_0, untranslated)
    after = lost(*packets.SERVICE_TO_NODE_0, packets.step(NODE_0, "dnat"), drop(NODE_0, "no_route"))
    assert effect_of(failure(before), failure(after), scene()) is Effect.FURTHER


@pytest.mark.parametrize("after", [(AT_NODE_0, AT_NODE_0), (IN_CLIENT, AT_NODE_1)])
def test_either_the_worst_or_the_best_path_may_get_further(after: tuple[Exchange, ...]) -> None:
    assert effect_of(failure(IN_CLIENT, AT_NODE_0), failure(*after), scene()) is Effect.FURTHER


def test_only_a_path_that_ends_at_a_rule_names_one_to_delete() -> None:
    filtered = lost(*packets.TO_NODE_1, packets.filtered(NODE_1, packets.rule()))
    (deletion,) = dropping_rules(failure(AT_NODE_0, lost(), filtered), scene())
    assert (deletion.node, deletion.netns) == NODE_1
    assert " ".join(deletion.command) == "iptables -D FORWARD -j DROP"
    assert not dropping_rules(None, scene())
