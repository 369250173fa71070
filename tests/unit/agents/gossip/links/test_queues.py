"""A link whose queue fills keeps its cost, and a change of its delay is still followed."""

from __future__ import annotations

import itertools
from dataclasses import dataclass, field

import pytest

from podwire.agents.gossip.core.links.estimator import Cost
from podwire.agents.gossip.core.links.queues import Load, Queue
from tests.support.networks.gossip_links import Neighborhood

STEP_S = 0.5
EMPTY_MS, DETOUR_MS = 20, 40


@dataclass
class Sender:
    """A node with a narrow link and a wide detour.  Its transfer takes the cheaper one."""

    # The link's latency after each step that the transfer has spent on it.
    filling_ms: tuple[int, ...] = (300, 700, 1500)
    delay_ms: int = EMPTY_MS
    # What two of three round trips take longer, which does not change the latency.
    jitter_ms: int = 0
    background: int = 0
    now: float = 0.0
    is_direct: bool = True
    changed_at: list[float] = field(default_factory=list)
    queue: Queue = field(default_factory=lambda: Queue(EMPTY_MS))
    load: Load = field(default_factory=Load)
    packets: int = 0
    steps_on_link: int = 0

    def run(self, seconds: float, *, transfer: int = 0) -> int:
        """Send packets in each step, besides the background; return the changes of the route."""
        before = len(self.changed_at)
        for _ in range(round(seconds / STEP_S)):
            self.now += STEP_S
            self.packets += transfer + self.background
            self.load.observe(4, self.packets, self.now)
            self.steps_on_link = self.steps_on_link + 1 if transfer and self.is_direct else 0
            latency_ms = max([self.delay_ms, *self.filling_ms[: self.steps_on_link]])
            self.queue.update(latency_ms, self.load, self.now)
            jitter_ms = self.jitter_ms if round(self.now / STEP_S) % 3 else 0
            self.queue.add_round_trip(latency_ms + jitter_ms, self.now)
            cost = self.queue.applied_to(Cost(latency_ms), uses_latency=True)
            if self.is_direct != (cost.round_trip_ms < DETOUR_MS):
                self.is_direct = not self.is_direct
                self.changed_at.append(self.now)
        return len(self.changed_at) - before


@pytest.mark.parametrize("background", [0, 30])
def test_a_long_transfer_tries_its_link_rarely(background: int) -> None:
    sender = Sender(background=background)
    sender.run(30)
    assert sender.run(10, transfer=20) == 3
    assert sender.run(290, transfer=20) == 2
    assert sender.run(600, transfer=20) == 4
    assert not sender.is_direct


@pytest.mark.parametrize("background", [0, 30])
@pytest.mark.parametrize(("transfer_s", "hold_s"), [(10, 10), (300, 40), (600, 40)])
def test_paths_return_after_the_load(transfer_s: int, hold_s: int, background: int) -> None:
    sender = Sender(background=background)
    sender.run(30)
    sender.run(transfer_s, transfer=20)
    assert sender.run(hold_s) == 0
    assert sender.run(10) == 1
    assert sender.is_direct


def test_a_transfer_returns_to_a_link_that_has_become_wide() -> None:
    sender = Sender()
    sender.run(10, transfer=20)
    sender.filling_ms = ()
    assert sender.run(35, transfer=20) == 1
    assert sender.run(300, transfer=20) == 0


def test_a_link_that_was_narrow_for_a_while_gets_its_transfer_back() -> None:
    sender = Sender(filling_ms=())
    sender.run(30, transfer=20)
    sender.filling_ms = (300,)
    assert sender.run(60, transfer=20) == 5
    sender.filling_ms = ()
    sender.run(40, transfer=20)
    assert sender.is_direct


@pytest.mark.parametrize(("jitter_ms", "has_returned"), [(10, False), (400, True)])
def test_a_delay_that_also_varies_without_the_flow_gets_no_long_hold(
    jitter_ms: int, has_returned: bool
) -> None:
    sender = Sender(jitter_ms=jitter_ms)
    sender.run(60, transfer=20)
    sender.filling_ms, sender.jitter_ms = (), 0
    sender.run(40, transfer=20)
    assert sender.is_direct == has_returned


def test_a_queue_that_a_full_sized_ping_explains_gets_no_long_hold() -> None:
    sender = Sender(filling_ms=(100,))
    sender.run(60, transfer=20)
    sender.filling_ms = ()
    sender.run(40, transfer=20)
    assert sender.is_direct


def test_traffic_that_began_with_a_transfer_does_not_keep_its_hold() -> None:
    sender = Sender(background=20)
    sender.run(60, transfer=20)
    sender.run(45)
    assert sender.is_direct


def test_the_late_news_of_a_drained_queue_does_not_prolong_a_hold() -> None:
    queue = queue_after(100, 200, 300)
    queue.update(EMPTY_MS, Load(), 11)
    assert queue.is_held
    queue.update(EMPTY_MS, Load(), 12)
    assert not queue.is_held


def test_pauses_of_the_load_do_not_start_the_changes_again() -> None:
    sender = Sender()
    changes = [sender.run(5, transfer=20) + sender.run(20) for _ in range(12)]
    assert sum(changes[2:]) == 0


@pytest.mark.parametrize("background", [0, 100])
def test_separate_changes_of_the_delay_are_followed_immediately(background: int) -> None:
    sender = Sender(background=background)
    for delay_ms in [200, EMPTY_MS] * 5:
        sender.delay_ms = delay_ms
        assert sender.run(STEP_S) == 1
        sender.run(6)


@pytest.mark.parametrize(("transfer", "cost_ms"), [(20, 30 + 512), (0, 100)])
def test_a_flow_that_filled_one_queue_explains_the_next_rise(transfer: int, cost_ms: int) -> None:
    sender, other = Sender(), Queue(30)
    sender.run(5, transfer=20)
    sender.run(6, transfer=transfer)
    other.update(100, sender.load, sender.now)
    assert other.applied_to(Cost(100), uses_latency=True) == Cost(cost_ms)


def queue_after(*latencies_ms: int) -> Queue:
    queue = Queue(EMPTY_MS)
    for now, latency_ms in enumerate(latencies_ms):
        queue.update(latency_ms, Load(), now)
    return queue


@pytest.mark.parametrize(
    ("latencies_ms", "cost_ms"),
    [
        ((23, 27, 31, 35), 35),
        ((50, 70), 70),
        ((40, 50, 70), 20 + 64),
        ((40, 50, 200, 20), 20 + 512),
        ((500, 1000, 2000), 20 + 2048),
        ((500, 2000, 9000), 20 + 8192),
        ((500, 2000, 9000, 5), 5 + 8192),
    ],
)
def test_a_held_cost_has_coarse_steps(latencies_ms: tuple[int, ...], cost_ms: int) -> None:
    cost = queue_after(*latencies_ms).applied_to(Cost(latencies_ms[-1]), uses_latency=True)
    assert cost == Cost(cost_ms)


@pytest.mark.parametrize(
    ("latencies_ms", "is_down", "is_avoided"),
    [
        ((100, 200, 1200), False, True),
        # A slow neighbor on a lossy link.
        ((450, 50, 450), False, False),
        ((100, 200, 20), False, False),
        ((100, 200, 1200), True, False),
        ((100, 200, 9000), True, True),
        ((9000,), True, False),
    ],
)
def test_only_a_failure_with_a_full_queue_is_an_overflow(
    latencies_ms: tuple[int, ...], is_down: bool, is_avoided: bool
) -> None:
    queue = queue_after(*latencies_ms)
    queue.note_failure(is_down=is_down)
    assert queue.applied_to(Cost(), uses_latency=False) == Cost(is_flapping=is_avoided)


def test_a_drained_link_keeps_its_cost() -> None:
    near = Neighborhood()
    near.policy.measures_latency = True
    for delay_s in (0.02, 0.3, 0.02, 0.3, 0.02):
        near.delays[2] = delay_s
        for _ in range(15):
            near.links.check(2, near.now)
            near.run(0.2)
    assert near.links.costs()[2].round_trip_ms == 20 + 512
    near.run(15)
    assert near.links.costs()[2].round_trip_ms == 20


@pytest.mark.parametrize(
    ("held_delays_s", "cost_ms"), [((0.02, 0.02, 0.02, 0.1), 20 + 512), ((0.02, 0.1, 0.15), 20)]
)
def test_jitter_during_a_hold_keeps_the_next_one_short_unlike_single_slow_acks(
    held_delays_s: tuple[float, ...], cost_ms: int
) -> None:
    near, sent = Neighborhood(), itertools.count(step=10)
    near.policy.measures_latency = True

    def run(seconds: float, *delays_s: float) -> None:
        for delay_s in itertools.islice(itertools.cycle(delays_s), round(seconds / 0.2)):
            near.delays[2] = delay_s
            near.links.count_load(4, next(sent), near.now)
            near.links.check(2, near.now)
            near.run(0.2)

    for delay_s in (0.02, 0.3, 0.02, 0.3):
        run(3, delay_s)
    run(45, *held_delays_s)
    run(3, 0.3)
    run(45, 0.02)
    assert near.links.costs()[2].round_trip_ms == cost_ms


@pytest.mark.parametrize(("narrow", "untried_ms"), [((2,), 20), ((2, 3), 20 + 512)])
def test_a_flow_tries_only_two_links(narrow: tuple[int, ...], untried_ms: int) -> None:
    near = Neighborhood()
    near.policy.measures_latency = True
    for delay_s in (0.02, 0.3, 0.02, 0.3):
        near.delays = dict.fromkeys((2, 3, 4), 0.02) | dict.fromkeys(narrow, delay_s)
        for _ in range(15):
            for neighbor in near.delays:
                near.links.check(neighbor, near.now)
            near.run(0.2)
    assert near.links.costs()[4].round_trip_ms == untried_ms
