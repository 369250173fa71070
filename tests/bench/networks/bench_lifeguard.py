"""Lifeguard's reduction of false positives, on the pure core in virtual time.

``python -m tests.bench.networks.bench_lifeguard``

This is the interval experiment of Dadgar, Phillips and Currey (arXiv 1707.00788), with fewer
members and runs.  Some members are blocked for a duration and released for an interval, in cycles.
A false positive is one member marking a member as failed that was never blocked.  Separate runs
measure how soon a real failure is detected.

Each combination of a duration and an interval runs once.  A blocked member receives nothing, and
its timers run until a probe tries to send.  No block is shorter than the longest probe interval
that ``localHealth`` allows, 8 s.  The detection time is the median after power losses in a cluster
without blocked members.
"""

from __future__ import annotations

import itertools
import random
import statistics
import time
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.gossip.core.events import MemberChanged
from podwire.agents.gossip.core.messages import IndirectPing, Ping
from podwire.agents.gossip.core.packets import parse_packet
from podwire.agents.gossip.core.settings import GossipSettings
from podwire.agents.gossip.core.streams import MemberState
from tests.support.networks.gossip_nodes import NodeWorld

if TYPE_CHECKING:
    from podwire.agents.gossip.core.membership import Membership
    from podwire.agents.gossip.core.outbox import Datagram
    from tests.support.networks.gossip_members import Host

MEMBERS: Final = 24
BLOCKED_MEMBERS: Final = 3
DURATIONS_S: Final = (8.192, 16.384, 32.768)
INTERVALS_S: Final = (0.001, 0.064, 4.096)
RUN_S: Final = 100.0
DETECTION_RUNS: Final = 9

# With a multiplier of 5, a suspicion expects three confirmations, as in the paper.
_SWIM: Final = GossipSettings(
    suspicion_multiplier=5,
    local_health=False,
    dynamic_suspicion=False,
    buddy_system=False,
    extensions=False,
)
_LIFEGUARD: Final = replace(_SWIM, local_health=True, dynamic_suspicion=True, buddy_system=True)
VARIANTS: Final = {
    "SWIM": _SWIM,
    "`localHealth`": replace(_SWIM, local_health=True),
    "`dynamicSuspicion`": replace(_SWIM, dynamic_suspicion=True),
    "`buddySystem`": replace(_SWIM, buddy_system=True),
    "All three": _LIFEGUARD,
    "`behavior: podwire`": replace(_LIFEGUARD, extensions=True),
}


class FalsePositives(NamedTuple):
    """By all members, and by those that were never blocked."""

    total: int
    at_healthy: int


class BlockingMember:
    """A member whose sends can block, as those of a process on an overloaded machine."""

    def __init__(self, member: Membership) -> None:
        self._member = member
        self._unsent: list[Datagram] = []

    def __getattr__(self, name: str) -> Any:
        return getattr(self._member, name)

    def run_blocked(self, since: float, until: float) -> None:
        """Run the timers of a period without input, until a probe blocks in a send."""
        while (at := max(since, self._member.get_timer())) < until:
            self._member.handle_timer(now=at)
            datagrams = self._member.datagrams_to_send()
            self._unsent += datagrams
            messages = (message for each in datagrams for message in parse_packet(each.data))
            if any(isinstance(message, Ping | IndirectPing) for message in messages):
                return

    def datagrams_to_send(self) -> list[Datagram]:
        """Return the datagrams that were blocked, followed by the new ones."""
        unsent, self._unsent = self._unsent, []
        return unsent + self._member.datagrams_to_send()


def _started(settings: GossipSettings, seed: int) -> NodeWorld:
    world = NodeWorld(MEMBERS, settings, seed=seed)
    world.run(random.Random(seed).random())
    return world


def false_positives(
    settings: GossipSettings, duration_s: float, interval_s: float, seed: int
) -> FalsePositives:
    """Run one experiment.  After a block, a member's timers expire before it reads its input."""
    world = _started(settings, seed)
    blocked = random.Random(seed).sample(world.hosts, BLOCKED_MEMBERS)
    for host in blocked:
        host.member = BlockingMember(host.member)
    end = world.now + RUN_S
    while (since := world.now) < end:
        for host in blocked:
            world.stop(host)
        world.run(duration_s)
        for host in blocked:
            host.member.run_blocked(since, world.now)
            world.resume(host)
        world.run(interval_s)

    blocked_names = {host.name for host in blocked}
    counts = {host.name: _failures_seen(host, besides=blocked_names) for host in world.hosts}
    at_healthy = sum(count for name, count in counts.items() if name not in blocked_names)
    return FalsePositives(sum(counts.values()), at_healthy)


def _failures_seen(host: Host, *, besides: set[str]) -> int:
    changed = (event.member for _, event in host.events if isinstance(event, MemberChanged))
    return sum(each.state is MemberState.DEAD and each.name not in besides for each in changed)


def detection_s(settings: GossipSettings, seed: int) -> tuple[float, float]:
    """Return the seconds from a power loss until the first member, and all, mark it as failed."""
    world = _started(settings, seed)
    victim, since = world.hosts[0], world.now
    world.power_off(victim)
    # Checking after every packet would cost more than the simulation.
    while not world.agree(MemberState.DEAD, victim):
        assert world.now < since + RUN_S, "the failure was not detected"
        world.run(1.0)
    times = [at - since for at, name in world.changes(MemberState.DEAD) if name == victim.name]
    return times[0], times[-1]


def _share(count: int, baseline: int) -> str:
    return f"{count:,} ({100 * count / baseline:.1f} %)" if baseline else f"{count:,}"


def main() -> None:
    """Print a Markdown table; the percentages are relative to SWIM."""
    print("| Variant | False positives | At healthy members | First detection | Detected by all |")
    print("|---|---|---|---|---|")
    cycles = list(itertools.product(DURATIONS_S, INTERVALS_S))
    baseline = None
    for title, settings in VARIANTS.items():
        runs = [false_positives(settings, *cycle, seed) for seed, cycle in enumerate(cycles)]
        found = FalsePositives(*map(sum, zip(*runs, strict=True)))
        baseline = baseline or found
        detections = [detection_s(settings, seed) for seed in range(DETECTION_RUNS)]
        first_s, all_s = map(statistics.median, zip(*detections, strict=True))
        shares = " | ".join(map(_share, found, baseline, strict=False))
        print(f"| {title} | {shares} | {first_s:.1f} s | {all_s:.1f} s |", flush=True)
    print(f"\n{time.process_time():.0f} s of CPU time")


if __name__ == "__main__":
    main()
