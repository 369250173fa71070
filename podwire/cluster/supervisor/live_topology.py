"""Publishes a running cluster's topology and its events, with processes and in virtual time."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.net.addr import parse_address
from podwire.emulator.net.faults import CRASH, HANG, POWEROFF, ProcessFault

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.cluster.supervisor.fault_times import FaultTimes
    from podwire.emulator.host.sockets.control import Call
    from podwire.emulator.net import events
    from podwire.emulator.net.faults import Fault
    from podwire.emulator.net.topology import ActiveFault, State, Topology

_FAULT_STATES: Final[Mapping[str, State]] = {
    CRASH: "crashed",
    POWEROFF: "powered-off",
    HANG: "hung",
}


def with_state(
    topology: Topology, states: Mapping[str, State], faults: Iterable[ActiveFault]
) -> Topology:
    """Return a planned topology with the active faults and the machines' states.

    A fault that stops a machine overrides its entry in ``states``; the default is "running".
    """
    faults, states = tuple(faults), dict(states)
    for fault in (each.fault for each in faults):
        if isinstance(fault, ProcessFault) and not fault.program and fault.kind in _FAULT_STATES:
            states[fault.machine] = _FAULT_STATES[fault.kind]
    machines = tuple(
        each if (state := states.get(each.name, "running")) == each.state
        else replace(each, state=state)
        for each in topology.machines
    )  # fmt: skip
    return replace(topology, machines=machines, faults=faults)


def hung_nodes(plan: ClusterPlan, faults: Iterable[Fault]) -> set[str]:
    """Return the names of the nodes that these faults suspend as a whole."""
    hangs = (each for each in faults if isinstance(each, ProcessFault) and each.kind == HANG)
    hung = {each.machine for each in hangs if not each.program}
    return {name for name in hung if any(node.spec.name == name for node in plan.all_nodes)}


class LiveTopology:
    """Serves the control method ``topology_events``.

    Readers request the events after the last version that they have seen, so a slow reader occupies
    no buffer.  Changes cost nothing until the first reader appears.
    """

    def __init__(self, observe: Callable[[], Topology], fault_times: FaultTimes) -> None:
        """``observe`` returns the current value; ``fault_times`` follows each update."""
        self.fault_times = fault_times
        self._observe_machines = observe
        self._floating: dict[int, str] = {}
        # The addresses that each machine announces, even if another has claimed them since.
        self.claims: dict[str, tuple[int, ...]] = {}
        self.on_update: Callable[[], None] = lambda: None
        self._history: events.History | None = None
        # One for each waiting reader; in a browser, they run on different event loops.
        self._readers: list[asyncio.Event] = []

    def current(self) -> Topology:
        """Return the value that a reader has after all events so far."""
        self.update()
        return self._observe() if self._history is None else self._history.topology

    def update(self) -> None:
        """Publish what has changed; call it after each change of machines or faults."""
        self.on_update()
        self.fault_times.update()
        if self._history is not None:
            self._history.publish(self._observe())
            for published in self._readers:
                published.set()

    async def set_floating(self, call: Call) -> None:
        """Record the addresses that a machine announces; the latest claim of an address wins."""
        self.claim(
            call.param("machine", str), (*map(parse_address, call.param("addresses", list)),)
        )
        self.update()

    def claim(self, machine: str, addresses: tuple[int, ...]) -> None:
        """Like ``set_floating``, without publishing the change."""
        self.claims[machine] = addresses
        others = {ip: owner for ip, owner in self._floating.items() if owner != machine}
        self._floating = others | dict.fromkeys(addresses, machine)

    def _observe(self) -> Topology:
        topology = self._observe_machines()
        if not self._floating:
            return topology
        alive = {each.name for each in topology.machines if each.state in ("starting", "running")}
        floating = sorted(pair for pair in self._floating.items() if pair[1] in alive)
        return replace(topology, floating=tuple(floating))

    async def serve(self, call: Call) -> dict[str, Any]:
        """Wait for events after the version ``after``; without one, return a snapshot."""
        from podwire.emulator.net import events  # most clusters have no reader

        after = call.param("after", int, None)
        history = self._history = self._history or events.History(self._observe())
        published = asyncio.Event()
        self._readers.append(published)
        try:
            while not (found := history.since(after)):
                published.clear()
                await published.wait()
        finally:
            self._readers.remove(published)
        return {"version": history.version, "events": [*map(events.to_json, found)]}
