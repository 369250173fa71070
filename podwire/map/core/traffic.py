"""Turns the machines' packet counts into smoothed rates of flows, machines and interfaces.

Each rate is an exponential moving average.  Polls are not evenly spaced, so a new count gets the
weight ``1 - exp(-elapsed / SMOOTHING_S)``: 12 % after 0.4 s, and 63 % after 3 s.  Such an average
never reaches zero, so a rate is forgotten after ``IDLE_S`` without packets.

A flow can fail without any drop being counted, so this module also tracks for how long each client
has waited for a reply, and when its connections were last refused or abandoned.

A flow is red while it has had no TCP, ICMP or DNS reply for 2 s.  It also stays red for 10 s after
a dropped packet, after a refused connection, and after its client gave up on a server that neither
responded nor closed the connection.  Health checks, such as the probes of kubelets and of the load
balancer, appear only if they have drops.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.map.core.conversations import Counts, count_flows
from podwire.map.core.snapshot import Flow, Load, NicLoad

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.host.control.node_state import Conversation, Counters
    from podwire.map.core.conversations import FlowId

# The time constant of the moving averages.
SMOOTHING_S: Final = 3.0
# A flow disappears when it has had no packet for this long.
IDLE_S: Final = 10.0
# A flow has failed when its client has sent for this long without a reply; a last ACK needs none.
UNANSWERED_S: Final = 2.0
# The flows that are remembered, and those that are shown; flows with drops come first.
MAX_KNOWN_FLOWS: Final = 2000
MAX_FLOWS: Final = 100

# Two polls in virtual time can have the same time, which must not divide by zero.
_MIN_ELAPSED_S: Final = 0.001
_DNS_PORT: Final = 53
_NO_COUNTS: Final = Counts()


@dataclass(slots=True)
class _Rates:
    """Moving averages of packets, bytes and drops."""

    packets_per_s: float = 0.0
    bytes_per_s: float = 0.0
    drops_per_s: float = 0.0
    # The time since anything was counted, and since the last drop.
    idle_s: float = 0.0
    without_drops_s: float = 0.0

    @property
    def is_active(self) -> bool:
        has_rate = bool(self.packets_per_s or self.bytes_per_s or self.drops_per_s)
        return has_rate and self.idle_s < IDLE_S

    def add(self, counts: Counts, elapsed_s: float) -> None:
        """Move the averages towards the rates of the last ``elapsed_s`` seconds."""
        weight = 1 - math.exp(-elapsed_s / SMOOTHING_S)
        self.packets_per_s += weight * (counts.packets / elapsed_s - self.packets_per_s)
        self.bytes_per_s += weight * (counts.bytes / elapsed_s - self.bytes_per_s)
        self.drops_per_s += weight * (counts.drops / elapsed_s - self.drops_per_s)
        if counts.packets or counts.bytes or counts.drops:
            self.idle_s = 0.0
        else:
            self.idle_s += elapsed_s
        if counts.drops:
            self.without_drops_s = 0.0
        else:
            self.without_drops_s += elapsed_s
        if self.without_drops_s >= IDLE_S:
            self.drops_per_s = 0.0


@dataclass(slots=True)
class _Meter:
    """Derives rates from counters that only grow, such as those of a NIC."""

    # The last reading, and its time.
    total_bytes: int
    total_drops: int
    read_at: float
    rates: _Rates = field(default_factory=_Rates)

    def record(self, total_bytes: int, total_drops: int, read_at: float) -> None:
        """Take a reading; one that is not newer than the last leaves the rates as they are."""
        if read_at > self.read_at:
            # The counters of a machine that has restarted begin at 0.
            added = Counts(
                bytes=max(0, total_bytes - self.total_bytes),
                drops=max(0, total_drops - self.total_drops),
            )
            self.rates.add(added, read_at - self.read_at)
        self.total_bytes = total_bytes
        self.total_drops = total_drops
        self.read_at = read_at


class Reading(NamedTuple):
    """A machine's counters, and the time at which they were read."""

    counters: Counters
    at: float


class _Wait(NamedTuple):
    """The times of a client's first and last request since it got a reply."""

    first_request_at: float
    last_request_at: float


class _Failure(NamedTuple):
    """The last connection of a flow that the server refused or the client abandoned."""

    at: float
    is_refused: bool


class Traffic:
    """The rates of a cluster; ``update`` adds the counts of each poll."""

    def __init__(self, now: float) -> None:
        self._updated_at = now
        # Whether the last update has counted packets of a flow.
        self.has_packets = False
        self._flows: dict[FlowId, _Rates] = {}
        self._waits: dict[FlowId, _Wait] = {}
        self._failures: dict[FlowId, _Failure] = {}
        self._machines: dict[str, _Meter] = {}
        # By machine and interface.
        self._nics: dict[tuple[str, str], _Meter] = {}

    def update(
        self,
        evidence: Evidence,
        reports: Mapping[str, Iterable[Conversation]],
        now: float,
        readings: Mapping[str, Reading] | None = None,
    ) -> None:
        """Add what each machine has reported since the last call, and its newest counters."""
        elapsed_s = max(now - self._updated_at, _MIN_ELAPSED_S)
        self._updated_at = now
        counts: dict[FlowId, Counts] = {}
        if any(reports.values()):
            counts = count_flows(evidence, reports, known=self._flows)
        self.has_packets = bool(counts)
        self._update_flows(counts, elapsed_s)
        self._update_failures(counts, now)
        self._update_waits(counts, now)
        self._update_machines(readings or {})
        if evidence.topology.is_routed:
            self._update_nics(readings or {})

    def flows(self) -> tuple[Flow, ...]:
        """Return the most notable flows, in an order that does not depend on their rates."""
        flows = [self._flow(flow_id) for flow_id in self._flows]
        flows.sort(key=lambda flow: (not flow.has_failed, -flow.drops_per_s, -flow.bytes_per_s))
        return tuple(sorted(flows[:MAX_FLOWS]))

    def loads(self) -> tuple[Load, ...]:
        """Return the loads of the machines that are not idle."""
        loads = []
        for name, meter in self._machines.items():
            rates = meter.rates
            if rates.is_active:
                loads.append(Load(name, _rounded(rates.bytes_per_s), _rounded(rates.drops_per_s)))
        return tuple(loads)

    def nic_loads(self) -> tuple[NicLoad, ...]:
        """Return the loads of a routed cluster's interfaces that are not idle."""
        loads = []
        for (machine, interface), meter in self._nics.items():
            if meter.rates.is_active:
                loads.append(NicLoad(machine, interface, _rounded(meter.rates.bytes_per_s)))
        return tuple(loads)

    def _flow(self, flow_id: FlowId) -> Flow:
        rates = self._flows[flow_id]
        failure = self._failures.get(flow_id)
        wait = self._waits.get(flow_id)
        waited_s = wait.last_request_at - wait.first_request_at if wait else 0.0
        return Flow(
            **flow_id._asdict(),
            packets_per_s=_rounded(rates.packets_per_s),
            bytes_per_s=_rounded(rates.bytes_per_s),
            drops_per_s=_rounded(rates.drops_per_s),
            is_unanswered=failure is not None or waited_s >= UNANSWERED_S,
            is_refused=failure is not None and failure.is_refused,
        )

    def _update_flows(self, counts: Mapping[FlowId, Counts], elapsed_s: float) -> None:
        for flow_id in counts:
            if flow_id not in self._flows and len(self._flows) < MAX_KNOWN_FLOWS:
                self._flows[flow_id] = _Rates()
        for flow_id, rates in list(self._flows.items()):
            rates.add(counts.get(flow_id, _NO_COUNTS), elapsed_s)
            if rates.idle_s >= IDLE_S:
                del self._flows[flow_id]

    def _update_failures(self, counts: Mapping[FlowId, Counts], now: float) -> None:
        for flow_id, failure in list(self._failures.items()):
            if now - failure.at >= IDLE_S:
                del self._failures[flow_id]
        for flow_id, added in counts.items():
            if flow_id in self._flows and (added.refused or added.abandoned):
                self._failures[flow_id] = _Failure(at=now, is_refused=bool(added.refused))

    def _update_waits(self, counts: Mapping[FlowId, Counts], now: float) -> None:
        for flow_id, added in counts.items():
            if added.replies:
                self._waits.pop(flow_id, None)
            elif added.packets and _expects_replies(flow_id):
                earlier = self._waits.get(flow_id)
                first_request_at = earlier.first_request_at if earlier else now
                self._waits[flow_id] = _Wait(first_request_at, last_request_at=now)
        for flow_id in self._waits.keys() - self._flows.keys():
            del self._waits[flow_id]

    def _update_machines(self, readings: Mapping[str, Reading]) -> None:
        """Read the meters of the machines that respond, and forget those of the others."""
        previous, self._machines = self._machines, {}
        for name, (counters, at) in readings.items():
            total_bytes = sum(counters["nic_bytes"].values())
            meter = previous.get(name) or _Meter(total_bytes, counters["drops"], at)
            meter.record(total_bytes, counters["drops"], at)
            self._machines[name] = meter

    def _update_nics(self, readings: Mapping[str, Reading]) -> None:
        previous, self._nics = self._nics, {}
        for name, (counters, at) in readings.items():
            for nic, total_bytes in counters["nic_bytes"].items():
                meter = previous.get((name, nic)) or _Meter(total_bytes, total_drops=0, read_at=at)
                meter.record(total_bytes, total_drops=0, read_at=at)
                self._nics[name, nic] = meter


def _rounded(rate: float) -> float:
    """Round a rate to two significant digits, so that steady traffic gives equal frames."""
    return float(f"{rate:.2g}")


def _expects_replies(flow_id: FlowId) -> bool:
    """Return whether a flow's server should reply; UDP other than DNS may well be one-way."""
    return flow_id.protocol != "udp" or flow_id.port == _DNS_PORT
