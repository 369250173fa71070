"""The targets of ``podwire trace --matrix``, and its result: which sources reach which targets."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.controllers.shared.core.backends import is_headless
from podwire.diagnosis.core.views.objects import container_ports, endpoints_of, ports_of
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.text.tables import aligned
from podwire.emulator.kube.apimachinery.objects import name_of

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence, Object

# The mark of each result, in the order of the legend.
_MARKS: Final = {
    "ok": "✓",
    "partial": "~",
    "refused": "R",
    "unreachable": "U",
    "timeout": "✗",
    "not-sent": "?",
}
_CORNER: Final = "FROM \\ TO"
_COLUMN_GAP: Final = 2
# A table that would be wider has numbers as its headings, and lists the targets below.
_MAX_WIDTH: Final = 120
# A Service picks an endpoint at random, so it takes several probes to reach each one.
_PROBES_PER_ENDPOINT: Final = 6
MAX_PROBES_PER_TARGET: Final = 32


class Column(NamedTuple):
    """A target; ``addresses`` has one entry for each probe, and port 0 means a ping."""

    label: str
    addresses: Sequence[str]
    port: int


@dataclass(frozen=True, slots=True)
class Matrix:
    """The result of ``Cluster.trace_matrix``: who can reach whom.

    ``results[source][target]`` is ``ok``, ``partial`` (only some probes were answered),
    ``refused``, ``unreachable``, ``timeout``, or ``not-sent``.  The names in ``sources`` and
    ``targets`` are valid arguments of ``Cluster.trace``.  ``notes`` lists what was not probed.
    ``str()`` returns the table that ``podwire trace --matrix`` prints.  The matrix is true if
    it is ``ok``.
    """

    sources: tuple[str, ...]
    targets: tuple[str, ...]
    results: Mapping[str, Mapping[str, str]]
    notes: tuple[str, ...] = ()

    @property
    def ok(self) -> bool:
        """Whether every source reaches every target."""
        return _distinct_results(self) <= {"ok"}

    def __bool__(self) -> bool:
        return self.ok

    def __repr__(self) -> str:
        """Name the pairs that fail, which pytest shows for a failed ``assert``."""
        failed = (
            f"{source} → {target}: {result}"
            for source, row in self.results.items()
            for target, result in row.items()
            if result != "ok"
        )
        return f"<Matrix {', '.join(failed) or 'ok'}>"

    def __str__(self) -> str:
        lines = [*_table(self), _legend(self)]
        lines += [f"Note: {note}" for note in self.notes]
        if not self.ok:
            lines.append(f"'{suggest('trace', 'FROM', 'TO')}' names the cause of a failure.")
        return "\n".join(lines)


def _distinct_results(matrix: Matrix) -> set[str]:
    results: set[str] = set()
    for row in matrix.results.values():
        results.update(row.values())
    return results


def _table(matrix: Matrix) -> list[str]:
    """Return the lines of the table, a blank line, and the targets if the headings are numbers."""
    lines = _rows(matrix, matrix.targets)
    if len(lines[0]) + _COLUMN_GAP <= _MAX_WIDTH:
        return [*lines, ""]
    numbers, key = [], []
    for number, target in enumerate(matrix.targets, start=1):
        numbers.append(str(number))
        key.append(f"{number:>3}  {target}")
    return [*_rows(matrix, numbers), "", *key]


def _rows(matrix: Matrix, headings: Sequence[str]) -> list[str]:
    """Return the line of headings, and one line for each source."""
    rows = [[_CORNER, *headings]]
    for source in matrix.sources:
        results = (matrix.results[source][target] for target in matrix.targets)
        rows.append([source, *(_MARKS.get(result, _MARKS["not-sent"]) for result in results)])
    return aligned(rows, gap=_COLUMN_GAP)


def _legend(matrix: Matrix) -> str:
    """Return the line that explains the marks which the table uses."""
    used = _distinct_results(matrix)
    return "   ".join(f"{mark} {result}" for result, mark in _MARKS.items() if result in used)


def is_running(pod: Object) -> bool:
    """Return whether a pod can send and receive packets."""
    status = pod.get("status", {})
    return status.get("phase") == "Running" and bool(status.get("podIP"))


def columns(
    services: Sequence[Object], pods: Sequence[Object], evidence: Evidence
) -> Iterator[Column]:
    """Yield a column for each TCP port of the Services and pods; a pod without one is pinged."""
    for service in services:
        addresses = _addresses_to_probe(service, evidence)[:MAX_PROBES_PER_TARGET]
        for port in _tcp_numbers(ports_of(service), "port"):
            yield Column(f"service/{name_of(service)}:{port}", addresses, port)
    for pod in pods:
        name, ip = pod["metadata"]["name"], pod["status"]["podIP"]
        ports = _known_ports(pod, evidence)
        for port in sorted(ports):
            yield Column(f"pod/{name}:{port}", (ip,), port)
        if not ports:
            yield Column(f"pod/{name}", (ip,), port=0)


def _addresses_to_probe(service: Object, evidence: Evidence) -> list[str]:
    """Return one address for each probe that it takes to try all endpoints of a Service."""
    endpoints = endpoints_of(service, None, evidence)
    ready = {endpoint.ip for endpoint in endpoints if endpoint.ready}
    if is_headless(service):
        return sorted(ready)
    cluster_ip = service["spec"]["clusterIP"]
    if len(ready) <= 1:
        return [cluster_ip]
    return [cluster_ip] * (len(ready) * _PROBES_PER_ENDPOINT)


def _known_ports(pod: Object, evidence: Evidence) -> set[int]:
    """Return the TCP ports that a pod declares, and those to which Services send."""
    ip = pod["status"]["podIP"]
    ports = set(_tcp_numbers(container_ports(pod), "containerPort"))
    for endpoint_slice in evidence.all("EndpointSlice"):
        entries = endpoint_slice.get("endpoints") or ()
        if any(ip in entry["addresses"] for entry in entries):
            ports.update(_tcp_numbers(endpoint_slice.get("ports") or (), "port"))
    return ports


def _tcp_numbers(ports: Sequence[Mapping[str, Any]], number_field: str) -> Iterator[int]:
    """Yield the numbers of the TCP ports; a port of an EndpointSlice may lack one."""
    for port in ports:
        if port.get(number_field) and port.get("protocol", "TCP") == "TCP":
            yield port[number_field]


def verdict(results: Sequence[str]) -> str:
    """Combine the results of the probes to one target into that of a cell of the matrix."""
    if not results:
        return "not-sent"
    if "ok" in results and len(set(results)) > 1:
        return "partial"
    return results[0]
