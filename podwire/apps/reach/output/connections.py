"""Turns the connections of a report into lines: one for each, or one for each group."""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.apps.reach.core.ranges import ALL_PORTS, NONE, ports_text
from podwire.apps.reach.core.report import OUTSIDE, without_addresses
from podwire.apps.reach.output.causes import shared_causes
from podwire.apps.reach.output.groups import Group, Label, Side, grouped
from podwire.apps.reach.output.names import Namer, is_service

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.apps.reach.core.ranges import Ranges
    from podwire.apps.reach.core.report import Connection
    from podwire.apps.reach.result import Reachability

PLUGIN: Final = "depends on the network plugin"
SERVICE_PORTS: Final = "every port of each Service"
# The stand-in for a pod about which the input says nothing, not even its namespace.
ANY_OTHER_NAMESPACE: Final = "*/stand-in/*"
# Up to this many connections of a section get a line each, not counting those of stand-ins.
MAX_PLAIN: Final = 12
_VIA: Final = {
    "load-balancer": "through its load balancer",
    "external-ip": "through an external IP",
    "node-port": "through a node port that the cluster assigns",
}
_VERDICTS: Final = {
    "by-address": "only by address: the name does not resolve",
    "partial": "only for some pods or nodes",
    "unknown": "unknown",
}


class Line(NamedTuple):
    """One entry of a section: connections, or a sentence in ``source`` without a ``target``."""

    # Starts the entry in text, such as "+" or "FAILED".
    mark: str
    source: str
    target: str = ""
    ports: str = ""
    remarks: str = ""
    causes: tuple[str, ...] = ()


class Lister:
    """Lists the connections of one report."""

    def __init__(self, report: Reachability) -> None:
        self._report = report
        self._stand_ins = frozenset(report.stand_ins)
        self._workloads = frozenset(name for name in report.names if not is_service(name))
        self._services = frozenset(report.names) - self._workloads
        self.namer = Namer(report.names, report.stand_ins)

    def lines(self, mark: str, connections: Sequence[Connection]) -> list[Line]:
        """Return the lines of a section, each of which starts with ``mark``."""
        if not self._report._is_grouped:
            return [_plain_line(mark, row) for row in connections]
        plain = [row for row in connections if not row.has_stand_in]
        if len(plain) > MAX_PLAIN:
            return self._group_lines(mark, connections, plain=())
        of_stand_ins = [row for row in connections if row.has_stand_in]
        lines = [_plain_line(mark, row) for row in plain]
        return lines + self._group_lines(mark, of_stand_ins, plain)

    def groups(
        self, connections: Sequence[Connection], plain: Sequence[Connection] = ()
    ) -> list[Group]:
        """Group connections; the groups do not overlap with the ``plain`` ones."""
        exempt = {*self._report._unprobed, (OUTSIDE, OUTSIDE)}
        # A pair that only the base has probed can still be closed.
        exempt.difference_update((row.source, row.target) for row in (*connections, *plain))
        return grouped(connections, exempt, dict(self._report._service_ports))

    def _group_lines(
        self, mark: str, connections: Sequence[Connection], plain: Sequence[Connection]
    ) -> list[Line]:
        if not connections:
            return []
        groups = self.groups(connections, plain)
        lines = []
        if not mark and (unrestricted := self._unrestricted(groups)):
            groups = [group for group in groups if group not in unrestricted]
            lines.append(Line("", self._everything_is_open()))
        explained = _by_pair(row for row in connections if row.cause)
        service_ports = dict(self._report._service_ports)
        for group in groups:
            line = Line(
                mark,
                self.namer.name(group.sources),
                self.namer.name(group.targets),
                ports=label_ports(group.label),
                remarks=_remarks(mark, group.label),
                causes=shared_causes(_members(group, explained, service_ports)),
            )
            lines.append(line)
        return lines

    def _unrestricted(self, groups: Sequence[Group]) -> list[Group]:
        """Return the groups that together mean "everything is open", or none if it is not."""
        pods = self._workloads | self._stand_ins
        ends = pods | {OUTSIDE}
        service_ports = dict(self._report._service_ports)
        found = []
        direct: set[str] = set()
        served: set[str] = set()
        for group in groups:
            sources, targets, label = group
            if label.verdict != "open" or label.depends_on_plugin or label.via:
                continue
            if label.ports == ALL_PORTS and _covers(sources, ends):
                direct.update(targets.members)
                found.append(group)
            elif _covers(sources, pods) and _has_all_ports(group, service_ports):
                served.update(targets.members)
                found.append(group)
        return found if direct == ends and served == self._services else []

    def _everything_is_open(self) -> str:
        pods = self.namer.name(Side(tuple(self._workloads)))
        if self._stand_ins:
            pods += ", any other pod"
        return (
            f"Nothing is blocked: {pods} and the outside reach each other on all ports, and the "
            "pods reach every port of each Service."
        )

    def exposed(self, *, is_added: bool) -> list[Line]:
        """Return a line for the ports that a change opens to pods of any namespace.

        ``is_added`` selects the targets that the base lacks, or else those that it has.
        """
        report = self._report
        ports_of: dict[str, Ranges] = {}
        for row in report.opened:
            if (row.target in report._added) != is_added:
                continue
            if row.source == ANY_OTHER_NAMESPACE and without_addresses(row.target) != OUTSIDE:
                ports_of[row.target] = ports_of.get(row.target, NONE) | row.numbers
        if not ports_of:
            return []
        reaching = _by_pair(row for row in report.connections if row.target in ports_of)
        targets_of: dict[tuple[Ranges, tuple[str, ...]], list[str]] = defaultdict(list)
        for target, ports in ports_of.items():
            excepted = []
            for pod in sorted(self._workloads | self._stand_ins):
                missing = ports
                for row in reaching.get((pod, target), ()):
                    missing -= row.numbers
                if missing and (pod, target) not in report._unprobed:
                    excepted.append(pod)
            targets_of[ports, tuple(excepted)].append(target)
        lines = []
        for (ports, exceptions), targets in targets_of.items():
            source = "every pod"
            if exceptions:
                source += f" (except {self.namer.name(Side(exceptions))})"
            target = self.namer.name(Side(tuple(targets)))
            lines.append(Line("!", source, target, ports_text(ports)))
        return lines


def _covers(side: Side, ends: frozenset[str]) -> bool:
    """Return whether a side consists of these ends."""
    return ends.issuperset(side.members) and not ends.difference(side.members, side.optional)


def _has_all_ports(group: Group, service_ports: dict[str, Ranges]) -> bool:
    """Return whether the targets of a group are Services, with all of their ports."""
    ports = group.label.ports
    return ports is None or all(service_ports.get(end) == ports for end in group.targets.members)


def _by_pair(connections: Iterable[Connection]) -> dict[tuple[str, str], list[Connection]]:
    by_pair = defaultdict(list)
    for row in connections:
        by_pair[row.source, row.target].append(row)
    return by_pair


def _members(
    group: Group,
    by_pair: dict[tuple[str, str], list[Connection]],
    service_ports: dict[str, Ranges],
) -> list[Connection]:
    """Return those of some connections that belong to a group."""
    if not by_pair:
        return []
    members = []
    for target in group.targets.members:
        ports = group.label.ports or service_ports[target]
        for source in group.sources.members:
            members += [row for row in by_pair.get((source, target), ()) if row.numbers == ports]
    return members


def label_ports(label: Label) -> str:
    """Return the text for the ports of a group."""
    return SERVICE_PORTS if label.ports is None else ports_text(label.ports)


def _plain_line(mark: str, row: Connection) -> Line:
    remarks = _remarks(mark, Label(row.numbers, row.verdict, row.depends_on_plugin, row.via))
    causes = (row.cause,) if row.cause else ()
    return Line(mark, row.source, row.target, ports_text(row.numbers), remarks, causes)


def _remarks(mark: str, label: Label) -> str:
    remarks = []
    if mark == "?" and label.verdict != "unknown":
        remarks.append(f"was unknown, now {_VERDICTS.get(label.verdict, label.verdict)}")
    elif verdict := _VERDICTS.get(label.verdict):
        remarks.append(f"now {verdict}" if mark == "-" else verdict)
    if label.via:
        remarks.append(_VIA[label.via])
    if label.depends_on_plugin:
        remarks.append(PLUGIN)
    return "; ".join(remarks)
