"""Keeps the faults of a cluster equal to those of a graph."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections import defaultdict
from functools import partial
from typing import TYPE_CHECKING

from tests.generated.routing.observation import name_of

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Iterator, Mapping
    from contextlib import AbstractAsyncContextManager

    from podwire import Cluster
    from tests.generated.routing.graph import Flap, Graph, Link

    # A fault's identity, and the function that returns its block.
    Fault = tuple[tuple[object, ...], Callable[[], AbstractAsyncContextManager[None]]]

IP_IN_IP = "4"
# Keeps rounding errors from waking a flapping link just before its change.
MARGIN_S = 1e-6


async def run_on(cluster: Cluster, node: int, command: str) -> str:
    """Run a command that must succeed on a node, and return its output."""
    done = await cluster.exec(name_of(node), *command.split())
    assert done.exit_code == 0, f"{command} on node {node}: {done.stderr}"
    return done.stdout


class Faults:
    """``addresses`` are the nodes' IPv4 addresses, and ``now`` is the clock of the checks."""

    def __init__(
        self, cluster: Cluster, addresses: Mapping[int, str], now: Callable[[], float]
    ) -> None:
        self._now = now
        self._cluster = cluster
        self._addresses = addresses
        # Many links and nodes carry no packets of pods.
        self._impair = partial(cluster.impair, one_way=True, may_miss=True)
        self._cut = partial(cluster.cut, one_way=True, may_miss=True)
        self._poweroff = partial(cluster.poweroff, may_miss=True)
        self._slow = partial(cluster.slow, may_miss=True)
        self._active: dict[tuple[object, ...], AbstractAsyncContextManager[None]] = {}

    async def apply(self, graph: Graph) -> None:
        """Heal the faults that the graph no longer has, and inject its new ones."""
        wanted = dict(
            itertools.chain(
                self._node_faults(graph), self._link_faults(graph), self._impairments(graph)
            )
        )
        for key in [key for key in self._active if key not in wanted]:
            await self._active.pop(key).__aexit__(None, None, None)
        for key, create in wanted.items():
            if key not in self._active:
                fault = create()
                await fault.__aenter__()
                self._active[key] = fault

    async def heal(self) -> None:
        """Heal all faults."""
        while self._active:
            await self._active.popitem()[1].__aexit__(None, None, None)

    def _node_faults(self, graph: Graph) -> Iterator[Fault]:
        # A power-off resets the kernel, so its settings are removed before and applied afterwards.
        for node in sorted(graph.not_forwarding - graph.dead):
            yield ("forwarding", node), partial(self._dropping, node, "FORWARD -i tunl0 -o tunl0")
        for source, node in sorted(graph.tunnel_drops):
            if node not in graph.dead:
                rule = f"PREROUTING -t raw -p {IP_IN_IP} -s {self._addresses[source]}"
                yield ("tunnel", source, node), partial(self._dropping, node, rule)
        for node in sorted(graph.dead):
            yield ("death", node), partial(self._poweroff, name_of(node))
        for node, pause_s in graph.pauses_s.items():
            yield ("slow", node, pause_s), partial(self._slow, name_of(node), delay=pause_s)

    @contextlib.asynccontextmanager
    async def _dropping(self, node: int, rule: str) -> AsyncIterator[None]:
        await run_on(self._cluster, node, f"iptables -I {rule} -j DROP")
        yield
        await run_on(self._cluster, node, f"iptables -D {rule} -j DROP")

    @contextlib.asynccontextmanager
    async def _flapping(self, link: Link, flap: Flap) -> AsyncIterator[None]:
        has_ended = asyncio.Event()

        async def alternate() -> None:
            while not has_ended.is_set():
                async with contextlib.AsyncExitStack() as stack:
                    if flap.is_down(self._now()):
                        cut = self._cut(*map(name_of, link))
                        await stack.enter_async_context(cut)
                    with contextlib.suppress(TimeoutError):
                        phase_s = flap.next_change_s(self._now()) + MARGIN_S
                        await asyncio.wait_for(has_ended.wait(), phase_s)

        task = asyncio.create_task(alternate())
        yield
        has_ended.set()
        await task

    def _impairments(self, graph: Graph) -> Iterator[Fault]:
        """Yield the rarer effects, with one fault for each link, so that each has its own queue."""
        effects = [
            *((link, {"mtu": int(mtu)}) for link, mtu in graph.mtu.items()),
            *((link, {"rate": int(rate)}) for link, rate in graph.rates.items()),
            *((link, {"delay": s / 2, "jitter": s / 2}) for link, s in graph.jitter_s.items()),
            *(
                (link, {"corrupt": 100 * graph.loss[link]})
                for link in sorted(graph.corrupting & graph.loss.keys())
            ),
        ]
        for link, effect in effects:
            fault = partial(self._impair, *map(name_of, link), **effect)
            yield (link, *effect.items()), fault

    def _link_faults(self, graph: Graph) -> Iterator[Fault]:
        """Yield one fault for each sender and effect, with all its receivers."""
        for link, flap in graph.flaps.items():
            yield (link, flap), partial(self._flapping, link, flap)
        receivers: dict[tuple[int, float, float], list[str]] = defaultdict(list)
        for link in itertools.permutations(range(graph.size), 2):
            loss = 0.0 if link in graph.corrupting else graph.loss.get(link, graph.uniform_loss)
            loss = 1.0 if link in graph.cuts else loss
            delay_s = graph.latency_s.get(link, 0.0)
            if loss or delay_s:
                receivers[link[0], loss, delay_s].append(name_of(link[1]))
        for (sender, loss, delay_s), names in receivers.items():
            sides = name_of(sender), ",".join(names)
            if loss == 1.0:
                fault = partial(self._cut, *sides)
            else:
                fault = partial(self._impair, *sides, loss=100 * loss, delay=delay_s)
            yield (*sides, loss, delay_s), fault
