"""Typed events that describe how a ``Topology`` changes, and their bounded history.

A publisher passes each new value to ``History.publish``, which turns the difference into events.  A
reader first receives a ``Snapshot`` and keeps its copy current with ``apply``.  A reader that falls
more than MAX_HISTORY events behind receives a new ``Snapshot`` instead of the events it missed.
"""

from __future__ import annotations

from collections import Counter, deque
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, Final, assert_never, get_args

from podwire.emulator.net.addr import format_ip, parse_ip
from podwire.emulator.net.topology import ActiveFault, Machine, State, Topology

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

# Enough for a restart of each of 1,000 nodes, which is three events for each.
MAX_HISTORY: Final = 4096


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The whole topology: the first event of a stream, and the replacement for missed events."""

    topology: Topology

    def __str__(self) -> str:
        machines = self.topology.machines
        running = sum(machine.state == "running" for machine in machines)
        faults = "".join(f"; {fault}" for fault in self.topology.faults)
        return f"{running} of {len(machines)} machines are running{faults}"


@dataclass(frozen=True, slots=True)
class MachineAdded:
    """A node joined the cluster, or the laptop was started.

    The laptop is the client machine outside the cluster that ``podwire shell laptop`` starts.
    """

    machine: Machine

    def __str__(self) -> str:
        return f"{self.machine.name} was added"


@dataclass(frozen=True, slots=True)
class MachineChanged:
    """A machine's interfaces, gateways or zone changed."""

    machine: Machine

    def __str__(self) -> str:
        return f"{self.machine.name} was reconfigured"


@dataclass(frozen=True, slots=True)
class MachineRemoved:
    """A node left the cluster."""

    name: str

    def __str__(self) -> str:
        return f"{self.name} was removed"


@dataclass(frozen=True, slots=True)
class StateChanged:
    """A machine started, stopped or failed."""

    name: str
    state: State

    def __str__(self) -> str:
        return f"{self.name} is now {self.state}"


@dataclass(frozen=True, slots=True)
class FaultAdded:
    """A fault was injected."""

    fault: ActiveFault

    def __str__(self) -> str:
        return f"fault added: {self.fault}"


@dataclass(frozen=True, slots=True)
class FaultRetargeted:
    """A fault now affects other pods, such as the replacements of a Deployment's pods."""

    fault: ActiveFault

    def __str__(self) -> str:
        pods = ", ".join(name for name, _ in self.fault.pods) or "none"
        return f"fault retargeted: {self.fault} (pods: {pods})"


@dataclass(frozen=True, slots=True)
class FaultRemoved:
    """A fault was healed."""

    fault: ActiveFault

    def __str__(self) -> str:
        return f"fault removed: {self.fault}"


@dataclass(frozen=True, slots=True)
class AddressMoved:
    """Another machine announces a floating address; none does if ``owner`` is empty."""

    ip: int
    owner: str

    def __str__(self) -> str:
        return f"{format_ip(self.ip)} is now announced by {self.owner or 'no machine'}"


Event = (
    Snapshot
    | MachineAdded
    | MachineChanged
    | MachineRemoved
    | StateChanged
    | FaultAdded
    | FaultRetargeted
    | FaultRemoved
    | AddressMoved
)


def apply(topology: Topology, event: Event) -> Topology:
    """Return the topology after an event."""
    machines, faults = dict(topology.by_name), [*topology.faults]
    floating = dict(topology.floating)
    match event:
        case Snapshot():
            return event.topology
        case MachineAdded(machine) | MachineChanged(machine):
            machines[machine.name] = machine
        case MachineRemoved(name):
            del machines[name]
        case StateChanged(name, state):
            machines[name] = replace(machines[name], state=state)
        case FaultAdded(active):
            faults.append(active)
        case FaultRetargeted(active):
            faults = [active if each.fault == active.fault else each for each in faults]
        case FaultRemoved(active):
            faults.remove(active)
        case AddressMoved(ip, owner):
            floating[ip] = owner
        case _:
            assert_never(event)
    return replace(
        topology,
        machines=tuple(machines.values()),
        faults=tuple(faults),
        floating=tuple(sorted(pair for pair in floating.items() if pair[1])),
    )


def changes(old: Topology, new: Topology) -> Iterator[Event]:
    """Yield the events that lead from ``old`` to ``new``, apart from the order of their parts."""
    if (old.segments, old.links) != (new.segments, new.links):
        yield Snapshot(new)
        return
    # The same fault can be active twice; both copies affect the same pods.
    before, after = (Counter(each.fault for each in side.faults) for side in (old, new))
    was, now = ({each.fault: each for each in side.faults} for side in (old, new))
    yield from (FaultRemoved(was[fault]) for fault in (before - after).elements())
    yield from (FaultRetargeted(now[fault]) for fault in before & after if was[fault] != now[fault])
    yield from (FaultAdded(now[fault]) for fault in (after - before).elements())
    yield from (MachineRemoved(name) for name in old.by_name if name not in new.by_name)
    for machine in new.machines:
        known = old.by_name.get(machine.name)
        if known is None:
            yield MachineAdded(machine)
        elif known is not machine and known != machine:
            is_same = replace(known, state=machine.state) == machine
            yield StateChanged(machine.name, machine.state) if is_same else MachineChanged(machine)
    owners = dict.fromkeys(dict(old.floating), "") | dict(new.floating)
    yield from (AddressMoved(*pair) for pair in owners.items() if pair not in old.floating)


class History:
    """The current topology and the last MAX_HISTORY events; ``version`` counts all events."""

    def __init__(self, topology: Topology) -> None:
        self.topology = topology
        self.version = 0
        self._events: deque[Event] = deque(maxlen=MAX_HISTORY)

    def publish(self, topology: Topology) -> None:
        """Record the events that lead to this value."""
        for event in [*changes(self.topology, topology)]:
            self.topology = apply(self.topology, event)
            self._events.append(event)
            self.version += 1

    def since(self, version: int | None) -> list[Event]:
        """Return the events after a version; a ``Snapshot`` for None or if some are forgotten."""
        if version is None or not 0 <= self.version - version <= len(self._events):
            return [Snapshot(self.topology)]
        return [self._events[at] for at in range(version - self.version, 0)]


_TYPES: Final[Mapping[str, Callable[..., Event]]] = {
    each.__name__: each for each in get_args(Event)
}
# By field name: the functions to and from JSON.  The other fields are strings.
_CODECS: Final[Mapping[str, tuple[Callable[[Any], Any], Callable[[Any], Any]]]] = {
    "topology": (Topology.to_json, Topology.from_json),
    "machine": (Machine.to_json, Machine.from_json),
    "fault": (ActiveFault.to_json, ActiveFault.from_json),
    "ip": (format_ip, parse_ip),
}


def to_json(event: Event) -> dict[str, Any]:
    """Return an event's fields, and the name of its class as ``type``."""
    value: dict[str, Any] = {"type": type(event).__name__}
    for name in event.__match_args__:
        value[name] = _CODECS.get(name, (str, str))[0](getattr(event, name))
    return value


def from_json(value: Mapping[str, Any]) -> Event:
    """Parse the result of ``to_json``."""
    names = value.keys() - {"type"}
    return _TYPES[value["type"]](**{n: _CODECS.get(n, (str, str))[1](value[n]) for n in names})
