"""Reads how many packets the active link faults have matched, and adds up the nodes' tallies.

Each node keeps a *tally* for each fault, but their plain sum would be wrong in three ways:

- A node that restarts counts from zero, so a ``Ledger`` keeps the tallies that it has read before.
- A node takes the packets of another node's exec probes for the user's.  They are the cluster's.
- A fault can remove a route or a neighbor, and the packets that needed it never reach the link.
  These *stranded* packets count for the fault that has separated their two machines.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.in_process import InProcess
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.host.control.supervisor_messages import machines_of
from podwire.emulator.host.control.transport import UNIX_SOCKETS
from podwire.emulator.net.faults import LinkFault, from_json, machine, to_json
from podwire.emulator.net.topology import Topology

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.emulator.host.control.fault_tallies import FaultTally, NodeTallies, Watches
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, ComponentStatus
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.net.faults import Fault

# A running node responds in milliseconds.
READ_TIMEOUT_S: Final = 1.0


class FaultCount(NamedTuple):
    """The packets that a link fault has matched: the user's, and the cluster's own.

    Both are None if the machines were never asked.  The packets of the ``silent`` machines, which
    have failed or did not respond, may be missing.
    """

    packets: int | None
    cluster_packets: int | None
    silent: tuple[str, ...] = ()


class Reading(NamedTuple):
    """The reports of the machines by name, and the names of those that have given none.

    ``is_complete`` is false if one of those was expected to respond.
    """

    reports: Mapping[str, NodeTallies]
    silent: tuple[str, ...] = ()
    is_complete: bool = True


async def fault_counts(
    status: ClusterStatus, connector: Connector = UNIX_SOCKETS, among: Iterable[Fault] | None = None
) -> dict[LinkFault, FaultCount]:
    """Return the counts of the link faults ``among`` some, by default those of the topology.

    Without such a fault, no node is asked.  In virtual time, the call does not suspend.
    """
    active = (each.fault for each in Topology.from_json(status["topology"]).faults)
    faults = [each for each in (active if among is None else among) if isinstance(each, LinkFault)]
    if not faults:
        return {}
    ledger = Ledger()
    ledger.add(await read_tallies(status, connector))
    return {fault: ledger.count(fault) for fault in faults}


async def read_tallies(
    status: ClusterStatus,
    connector: Connector,
    timeout_s: float = READ_TIMEOUT_S,
    watch: Watches = (),
    unwatch: Watches = (),
) -> Reading:
    """Ask all working machines for their tallies; the watches are as for ``fault_tallies``."""
    if isinstance(connector, InProcess):
        return read_in_process(status, connector, watch, unwatch)
    reports: dict[str, NodeTallies] = {}

    async def ask(name: str, address: str) -> None:
        with contextlib.suppress(PodwireError, OSError):
            async with asyncio.timeout(timeout_s), NodeClient(address, connector) as client:
                reports[name] = await client.fault_tallies(watch, unwatch)

    async def update_probes(name: str, address: str) -> None:
        with contextlib.suppress(PodwireError, OSError):
            async with asyncio.timeout(timeout_s), NodeClient(address, connector) as client:
                reports[name]["exec_probes"] += (await client.fault_tallies())["exec_probes"]

    entries = machines_of(status)
    await asyncio.gather(*(ask(e["name"], e["control"]) for e in entries if _may_respond(e)))
    if any(tally["remote"] for report in reports.values() for tally in report["tallies"]):
        # One node may have counted a probe that began after the probe's own node had responded.
        await asyncio.gather(
            *(update_probes(e["name"], e["control"]) for e in entries if e["name"] in reports)
        )
    names = (each["name"] for each in entries)
    silent = tuple(name for name in names if name not in reports)
    is_complete = all(each["name"] in reports for each in entries if _may_respond(each))
    return Reading(reports, silent, is_complete)


def read_in_process(
    status: ClusterStatus, channel: InProcess, watch: Watches = (), unwatch: Watches = ()
) -> Reading:
    """Read the tallies from the memory of simulated machines, without changing a seeded run."""
    found = {
        each["name"]: channel.tallies_of(each["control"], watch, unwatch)
        for each in machines_of(status)
    }
    reports = {name: report for name, report in found.items() if report is not None}
    return Reading(reports, tuple(name for name in found if name not in reports))


def _may_respond(entry: ComponentStatus) -> bool:
    is_frozen = "outage" in entry and entry["outage"]["state"] == "frozen"
    is_silent = is_frozen or not entry.get("responding", True)
    return bool(entry.get("control")) and not (entry.get("fault") or "lost" in entry or is_silent)


class Ledger:
    """The latest tallies of all machines, including those from before a machine's restart."""

    def __init__(self) -> None:
        # By fault, then by the machine and the time since which it counts.
        self._tallies: dict[LinkFault, dict[tuple[str, float], FaultTally]] = {}
        # The machine of each known address, and the key of its pod or "".
        self.addresses: dict[str, tuple[str, str]] = {}
        # The connections of each machine's exec probes.
        self._exec_probes: dict[str, list[str]] = {}
        self.latest = Reading({})

    def add(self, reading: Reading) -> None:
        """Take a newer reading."""
        # Without any report, the silent machines are still those of the previous reading.
        is_blank = not (reading.reports or reading.silent)
        self.latest = self.latest._replace(is_complete=False) if is_blank else reading
        for name, report in reading.reports.items():
            self.addresses |= {ip: (name, pod) for ip, pod in report["addresses"].items()}
            self._exec_probes[name] = report["exec_probes"]
            for tally in report["tallies"]:
                (fault,) = from_json([tally["fault"]])
                assert isinstance(fault, LinkFault)
                self._tallies.setdefault(fault, {})[name, tally["since"]] = tally

    def tallies(self, fault: LinkFault) -> list[tuple[str, FaultTally]]:
        """Return the tallies of a fault, each with the name of its machine."""
        (as_sent,) = from_json([to_json(fault)])
        assert isinstance(as_sent, LinkFault)
        return [(name, each) for (name, _), each in self._tallies.get(as_sent, {}).items()]

    def is_counting(self, name: str, fault: LinkFault) -> bool:
        """Return whether a machine's report in the latest reading has a tally for a fault."""
        reported = self.latest.reports[name]["tallies"]
        return any(each in reported for machine, each in self.tallies(fault) if machine == name)

    def count(self, fault: LinkFault) -> FaultCount:
        """Return the sum of a fault's tallies."""
        packets = cluster_packets = 0
        probes = self._probes()
        for name, tally in self.tallies(fault):
            stranded = tally["stranded"].items()
            of_probes = sum(n for each, n in tally["remote"].items() if each in probes)
            packets += tally["packets"] - of_probes
            packets += sum(count for ip, count in stranded if self._strands(fault, name, ip))
            cluster_packets += tally["cluster_packets"] + of_probes
        return FaultCount(packets, cluster_packets, self.latest.silent)

    def lookups(self, fault: LinkFault) -> int:
        """Return how many of the user's packets in ``count`` belong to DNS lookups."""
        packets, probes = 0, self._probes()
        for name, tally in self.tallies(fault):
            stranded = tally["stranded_lookups"].items()
            packets += sum(count for each, count in tally["lookups"].items() if each not in probes)
            packets += sum(count for ip, count in stranded if self._strands(fault, name, ip))
        return packets

    def has_activity(self, fault: LinkFault) -> bool:
        """Return whether a fault has matched more than lookups and the upkeep of connections."""
        probes = self._probes()
        return any(
            tally["has_activity"] or not probes.issuperset(tally["active_remote"])
            for _, tally in self.tallies(fault)
        )

    def has_stranded(self, fault: LinkFault) -> bool:
        """Return whether a fault has left more than lookups without a route or a neighbor."""
        return any(
            count > tally["stranded_lookups"].get(ip, 0) and self._strands(fault, name, ip)
            for name, tally in self.tallies(fault)
            for ip, count in tally["stranded"].items()
        )

    def _probes(self) -> set[str]:
        """Return the connections of exec probes, which other nodes have counted as the user's."""
        return {each for of_machine in self._exec_probes.values() for each in of_machine}

    def _strands(self, fault: LinkFault, source: str, address: str) -> bool:
        """Return whether a fault is the reason why a machine has no path to an address."""
        destination = self.addresses.get(address, ("", ""))[0]
        if destination == source:
            return False
        if _separates([fault], source, destination):
            return True
        # A cut of a router's or a relay's link also separates machines that it does not name.
        is_cut = fault.impairment.loss == 100
        is_working = destination in self.latest.reports
        return is_cut and is_working and not self.separates(source, destination)

    def separates(self, one: str, other: str) -> bool:
        """Return whether any fault that was read loses packets between two machines."""
        return _separates(self._tallies, one, other)


def _separates(faults: Iterable[LinkFault], one: str, other: str) -> bool:
    """Return whether a fault loses packets between two machines; ARP needs both directions."""
    ends = machine(one), machine(other)
    return any(
        fault.affects(*ends) or fault.affects(*reversed(ends))
        for fault in faults
        if fault.impairment.loss and not fault.involves_pods
    )
