"""How a watch tells random loss from an outage."""

from __future__ import annotations

import pytest

from podwire.agents.gossip.core.links.link import Route
from podwire.agents.gossip.core.links.outages import MAX_SHORT_GAPS, VOLLEY, OutageWatch
from tests.support.networks.gossip_links import Neighborhood

ANSWERED, LOST = [True], [False]


@pytest.mark.parametrize(
    ("results", "is_outage", "is_random_loss"),
    [
        (ANSWERED * VOLLEY + LOST * VOLLEY + ANSWERED, True, False),
        (ANSWERED * VOLLEY + LOST * (VOLLEY - 1) + ANSWERED, False, False),
        (ANSWERED + LOST * VOLLEY + ANSWERED, False, False),
        ((LOST + ANSWERED) * MAX_SHORT_GAPS, False, True),
        ((LOST + ANSWERED) * (MAX_SHORT_GAPS - 1), False, False),
    ],
)
def test_the_pattern_of_lost_pings_decides(
    results: list[bool], is_outage: bool, is_random_loss: bool
) -> None:
    watch = OutageWatch(Route(2), Neighborhood().policy, 0.0)
    for now, is_answered in enumerate(results):
        ping = watch.sent(now)
        if is_answered:
            watch.answered(ping, now)
    assert (watch.has_found_outage, watch.has_found_random_loss) == (is_outage, is_random_loss)
