"""Peers of a Weave mesh in virtual time: TCP connections, datagrams, loss, cuts and power-offs."""

from __future__ import annotations

import heapq
import itertools
import random
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from podwire.agents.weave.core.mesh.events import ConnectWanted
from podwire.agents.weave.core.mesh.mesh import Mesh
from podwire.agents.weave.core.mesh.settings import PORT, MeshSettings

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from podwire.agents.weave.core.mesh.connection import Connection
    from podwire.agents.weave.core.mesh.events import Event

LATENCY_S = 0.001


@dataclass(eq=False)
class Machine:
    """One machine and the peer on it; ``frames`` are those that its bridge got."""

    number: int
    mesh: Mesh
    is_up: bool = True
    wakes_at: float | None = None
    octets: int = 0
    frames: list[bytes] = field(default_factory=list)
    events: list[Event] = field(default_factory=list)

    @property
    def ip(self) -> str:
        return f"10.0.{self.number >> 8}.{self.number & 255}"

    @property
    def name(self) -> int:
        return self.mesh.topology.own.name


@dataclass(eq=False)
class Cable:
    """One side of a TCP connection: the local machine, and the other side."""

    machine: Machine
    connection: Connection
    far: Cable | None = None


def number_of(address: str) -> int:
    """The number of the machine with this address."""
    high, low = address.partition(":")[0].split(".")[2:]
    return int(high) << 8 | int(low)


class MeshWorld:
    """Runs peers on one wire; the seed fixes everything."""

    def __init__(
        self,
        count: int,
        *,
        seed: int = 0,
        loss: float = 0.0,
        settings: MeshSettings | None = None,
        is_orderly: bool = True,
    ) -> None:
        """Without ``is_orderly``, two peers may connect to each other simultaneously."""
        self.now = 0.0
        self.loss = loss
        self.settings = settings or MeshSettings()
        self.is_orderly = is_orderly
        self._rng = random.Random(seed)
        self._order = itertools.count()
        self._ports = itertools.count(40000)
        self._due: list[tuple[float, int, Callable[[], None]]] = []
        self._cuts: set[frozenset[int]] = set()
        self._cables: dict[Connection, Cable] = {}
        self.machines = [Machine(number, self._boot(number)) for number in range(count)]
        self._by_ip = {machine.ip: machine for machine in self.machines}

    def _boot(self, number: int) -> Mesh:
        rng = random.Random(self._rng.random())
        mesh = Mesh(
            0x020000000000 + number,
            f"node-{number}",
            self.settings,
            rng=rng,
            new_key=lambda: rng.randbytes(32),
            now=self.now,
        )
        if self.is_orderly:
            mesh.opens_first = lambda address: number < number_of(address)
        return mesh

    # -- what tests do -----------------------------------------------------------------------------

    def join(self, machine: Machine, *others: Machine) -> None:
        """Make a peer connect to others."""
        machine.mesh.connect([other.ip for other in others], now=self.now)
        self.settle(machine)

    def run(self, seconds: float) -> None:
        """Let time pass."""
        self._run_to(self.now + seconds, lambda: False)

    def until(self, holds: Callable[[], bool], within_s: float = 60.0) -> float:
        """Let time pass until something holds; returns how long that took."""
        since = self.now
        self._run_to(since + within_s, holds)
        assert holds(), f"not within {within_s} s"
        return self.now - since

    def power_off(self, machine: Machine) -> None:
        """Stop the machine immediately, without a message."""
        machine.is_up = False

    def restart(self, machine: Machine) -> None:
        """A new process that remembers nothing; the connections of the old one are reset."""
        for cable in [each for each in self._cables.values() if each.machine is machine]:
            self._reset(cable)
        machine.mesh = self._boot(machine.number)
        machine.is_up = True
        self.settle(machine)

    def cut(self, ones: Iterable[Machine], others: Iterable[Machine]) -> None:
        """Cut every link between two groups."""
        pairs = itertools.product(ones, others)
        self._cuts |= {frozenset((one.number, other.number)) for one, other in pairs}

    def heal(self) -> None:
        """Restore all links."""
        self._cuts.clear()

    def capture(self, machine: Machine, frame: bytes) -> None:
        """A frame comes out of a node's bridge."""
        machine.mesh.now = self.now
        machine.mesh.data_plane.capture(frame)
        self.settle(machine)

    def agree(self, among: Iterable[Machine] | None = None) -> bool:
        """True if all that are up have the same topology, with each other in it."""
        machines = [each for each in among or self.machines if each.is_up]
        first = machines[0].mesh.topology
        return len(first.records) == len(machines) and all(
            machine.mesh.topology.emit_all() == first.emit_all() for machine in machines
        )

    def is_complete(self, among: Iterable[Machine] | None = None) -> bool:
        """True if all have the same topology and reach each other with frames."""
        machines = [each for each in among or self.machines if each.is_up]
        return all(
            len(machine.mesh.routes.unicast) == len(machines) for machine in machines
        ) and self.agree(machines)

    # -- the wire ----------------------------------------------------------------------------------

    def _run_to(self, end: float, holds: Callable[[], bool]) -> None:
        while not holds():
            if not self._due or self._due[0][0] > end:
                self.now = end
                return
            at = self.now = self._due[0][0]
            # What is due at one moment is one step: conditions are costly.
            while self._due and self._due[0][0] == at:
                heapq.heappop(self._due)[2]()

    def _later(self, seconds: float, act: Callable[[], None]) -> None:
        heapq.heappush(self._due, (self.now + seconds, next(self._order), act))

    def _reaches(self, one: Machine, other: Machine) -> bool:
        pair = frozenset((one.number, other.number))
        return one.is_up and other.is_up and pair not in self._cuts

    def settle(self, machine: Machine) -> None:
        """Do what the shell of a peer does after each call."""
        mesh = machine.mesh
        while (event := mesh.next_event()) is not None:
            machine.events.append(event)
            if isinstance(event, ConnectWanted):
                self._connect(machine, event.connection)
        while ready := mesh.take_ready():
            for connection in ready:
                cable = self._cables.get(connection)
                if cable is None:
                    continue
                while data := connection.data_to_send():
                    self._carry(cable, data)
                if connection.is_closed:
                    self._reset(cable)
        for datagram, (ip, _) in mesh.data_plane.take_datagrams():
            machine.octets += len(datagram)
            self._send(machine, self._by_ip[ip], datagram)
        machine.frames += mesh.data_plane.take_frames()
        at = mesh.get_timer()
        if at is not None and at != machine.wakes_at:
            machine.wakes_at = at
            self._later(max(0.0, at - self.now), lambda: self._wake(machine, mesh, at))
        if mesh.next_event is not None and mesh._events:
            self.settle(machine)

    def _wake(self, machine: Machine, mesh: Mesh, at: float) -> None:
        if machine.is_up and machine.mesh is mesh and machine.wakes_at == at:
            machine.wakes_at = None
            mesh.handle_timer(now=self.now)
            self.settle(machine)

    def _send(self, source: Machine, machine: Machine, datagram: bytes) -> None:
        def arrive() -> None:
            if machine.is_up:
                machine.mesh.now = self.now
                machine.mesh.data_plane.receive_datagram(datagram, (source.ip, PORT))
                self.settle(machine)

        if self._reaches(source, machine) and self._rng.random() >= self.loss:
            self._later(LATENCY_S, arrive)

    def _connect(self, machine: Machine, connection: Connection) -> None:
        ip = connection.address.partition(":")[0]
        other = self._by_ip[ip]

        def arrive() -> None:
            if not self._reaches(machine, other) or connection.is_closed:
                connection.failed("connect: no route to host", now=self.now)
                self.settle(machine)
                return
            accepted = other.mesh.accept(f"{machine.ip}:{next(self._ports)}", now=self.now)
            near, far = Cable(machine, connection), Cable(other, accepted)
            near.far, far.far = far, near
            self._cables[connection], self._cables[accepted] = near, far
            connection.opened(now=self.now, datagram_address=(ip, PORT))
            self.settle(other)
            self.settle(machine)

        self._later(2 * LATENCY_S, arrive)

    def _carry(self, cable: Cable, data: bytes) -> None:
        """Carry TCP data; what cannot arrive now is delivered when the link is restored."""
        far = cable.far
        assert far is not None
        cable.machine.octets += len(data)

        def arrive() -> None:
            if self._cables.get(far.connection) is not far:
                return
            if self._reaches(cable.machine, far.machine):
                far.connection.receive_data(data, now=self.now)
                self.settle(far.machine)
            elif far.machine.is_up and cable.machine.is_up:
                self._later(1.0, arrive)

        self._later(LATENCY_S, arrive)

    def _reset(self, cable: Cable) -> None:
        far = cable.far
        assert far is not None
        self._cables.pop(cable.connection, None)

        def arrive() -> None:
            if self._reaches(cable.machine, far.machine) and far.connection in self._cables:
                del self._cables[far.connection]
                far.connection.failed("connection reset by peer", now=self.now)
                self.settle(far.machine)

        self._later(LATENCY_S, arrive)
