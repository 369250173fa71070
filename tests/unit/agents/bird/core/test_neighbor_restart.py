"""How long the routes of a restarting neighbor stay, in each family (RFC 4724, RFC 9494)."""

from __future__ import annotations

from podwire.agents.bird.core.messages.capabilities import LongLived, Restart
from podwire.agents.bird.core.messages.message import Open
from podwire.agents.bird.core.net import Afi
from podwire.agents.bird.core.session.negotiation import negotiate
from podwire.agents.bird.core.session.restart import NeighborRestart
from tests.support.bgp.bgp_core import A, B, Rib, route
from tests.support.bgp.bgp_restarts import capable
from tests.support.bgp.bgp_speakers import bgp

BOTH = Restart(120, families=((1, True), (2, True)))


class Neighbor:
    """A neighbor that announced one route in each family."""

    def __init__(self) -> None:
        self.ipv4, self.ipv6 = (Rib(afi).channel() for afi in Afi)
        for channel in (self.ipv4, self.ipv6):
            channel.announce([A], route(channel))
        self.log: list[str] = []
        self.restart = NeighborRestart({Afi.IPV4: self.ipv4, Afi.IPV6: self.ipv6}, self.log.append)

    def leave(self, now: float, restart=BOTH, long_lived: LongLived | None = None) -> Neighbor:
        offer = capable(families=(1, 2), restart=restart, long_lived=long_lived)
        self.restart.begin(negotiate(bgp("x", "10.0.0.9"), offer, offer, 90), now)
        return self

    def come_back(self, now: float, restart=BOTH, families=tuple(Afi)) -> Neighbor:
        self.restart.returned(Open(1, 90, 1, capable(restart=restart)), families, now)
        return self

    def routes_at(self, now: float) -> tuple[int, int]:
        self.restart.handle_timer(now)
        return self.ipv4.routes, self.ipv6.routes


def test_routes_stay_for_exactly_the_restart_time() -> None:
    neighbor = Neighbor().leave(10)
    assert (neighbor.routes_at(129.5), neighbor.restart.is_active) == ((1, 1), True)
    assert (neighbor.routes_at(130), neighbor.restart.is_active) == ((0, 0), False)
    assert neighbor.log == [
        "Neighbor graceful restart detected",
        "Neighbor graceful restart timed out",
    ]


def test_a_family_stays_only_if_it_is_in_the_capability_and_returns_preserved() -> None:
    assert Neighbor().leave(0, Restart(120, families=((2, False),))).routes_at(0) == (0, 1)
    partly = Restart(120, families=((1, True), (2, False)))
    assert Neighbor().leave(0).come_back(0, partly).routes_at(0) == (1, 0)
    assert Neighbor().leave(0).come_back(0, families=(Afi.IPV6,)).routes_at(0) == (0, 1)
    forgetful = Neighbor().leave(0).come_back(0, restart=None)
    assert (forgetful.routes_at(0), forgetful.restart.stale_until) == ((0, 0), None)


def test_a_returned_neighbor_has_six_minutes_to_repeat_its_routes() -> None:
    neighbor = Neighbor().leave(0).come_back(100)
    assert (neighbor.routes_at(459.5), neighbor.routes_at(460)) == ((1, 1), (0, 0))
    assert neighbor.restart.stale_until is None


def test_the_restart_ends_with_the_last_familys_end_of_rib() -> None:
    neighbor = Neighbor().leave(0).come_back(100)
    restart = neighbor.restart
    assert (restart.repeated(neighbor.ipv4), restart.stale_until) == (False, 460)
    assert (restart.repeated(neighbor.ipv6), restart.stale_until) == (True, None)
    assert not restart.repeated(neighbor.ipv6)


def test_a_second_restart_drops_what_was_still_stale_and_restarts_the_timer() -> None:
    neighbor = Neighbor().leave(0).come_back(0)
    neighbor.ipv4.announce([B], route(neighbor.ipv4))
    neighbor.leave(300)
    assert (neighbor.routes_at(419), list(neighbor.ipv4.table.routes)) == ((1, 0), [B])
    neighbor.restart.cancel()
    assert (neighbor.restart.until, neighbor.restart.stale_until) == (None, None)


def test_routes_that_are_stale_for_a_refresh_after_a_restart_survive_a_lost_session() -> None:
    by_end_of_rib, by_timer = (Neighbor().leave(0).come_back(0) for _ in range(2))
    by_end_of_rib.restart.repeated(by_end_of_rib.ipv4)
    by_end_of_rib.restart.repeated(by_end_of_rib.ipv6)
    by_timer.routes_at(360)
    for neighbor in (by_end_of_rib, by_timer):
        neighbor.ipv4.announce([A], route(neighbor.ipv4))
        neighbor.restart.refresh_begins(neighbor.ipv4, 400)
        assert neighbor.restart.stale_until == 760
        assert neighbor.leave(401).routes_at(401) == (1, 0)


def test_long_lived_routes_get_one_more_period() -> None:
    neighbor = Neighbor().leave(0, long_lived=LongLived(((1, True, 50),)))
    assert neighbor.routes_at(120) == neighbor.routes_at(169.5) == (1, 0)
    assert neighbor.ipv4.table.best(A).long_lived_stale
    assert neighbor.log[-1] == "Neighbor long-lived graceful restart"
    assert (neighbor.routes_at(170), neighbor.restart.until) == ((0, 0), None)


def test_the_long_lived_period_is_the_longest_of_the_families_that_have_routes() -> None:
    long_lived = LongLived(((1, True, 90), (2, True, 50)))
    for restart, until in ((BOTH, 210), (Restart(120, families=((2, True),)), 170)):
        neighbor = Neighbor().leave(0, restart, long_lived)
        neighbor.routes_at(120)
        assert neighbor.restart.until == until
