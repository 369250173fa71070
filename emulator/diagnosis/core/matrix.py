"""Who can reach whom: the targets of ``podwire trace --matrix``, and its result."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.controllers.shared.core.backends import is_headless
from podwire.emulator.base.commands import suggest
from podwire.emulator.diagnosis.core.objects import container_ports, endpoints_of, ports_of
from podwire.emulator.kube.apimachinery.objects import name_of

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence, Object

_MARKS: Final = {"ok": "✓", "partial": "~", "refused": "R", "unreachable": "U", "timeout": "✗"}
_NO_MARK: Final = "?"
# A wider table has numbers as its headings.
_MAX_WIDTH: Final = 120
# Probes for each endpoint of a Service that has several, and for one target at most.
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
    ``str()`` returns the table that ``podwire trace --matrix`` prints.
    """

    sources: tuple[str, ...]
    targets: tuple[str, ...]
    results: Mapping[str, Mapping[str, str]] = field(repr=False)
    notes: tuple[str, ...] = ()

    @property
    def ok(self) -> bool:
        """Whether every source reaches every target."""
        return all(each == "ok" for row in self.results.values() for each in row.values())

    def __str__(self) -> str:
        width = max(map(len, ("FROM \\ TO", *self.sources))) + 2
        numbers = [str(number) for number in range(1, len(self.targets) + 1)]
        is_narrow = width + sum(len(each) + 2 for each in self.targets) <= _MAX_WIDTH
        headings = self.targets if is_narrow else numbers
        lines = ["FROM \\ TO".ljust(width) + "  ".join(headings)]
        for source in self.sources:
            marks = (_MARKS.get(self.results[source][each], _NO_MARK) for each in self.targets)
            cells = (mark.ljust(len(name)) for mark, name in zip(marks, headings, strict=True))
            lines.append((source.ljust(width) + "  ".join(cells)).rstrip())
        lines.append("")
        if not is_narrow:
            lines += [f"{n:>3}  {name}" for n, name in zip(numbers, self.targets, strict=True)]
        used = {each for row in self.results.values() for each in row.values()}
        legend = {**_MARKS, "not-sent": _NO_MARK}
        lines.append("   ".join(f"{mark} {word}" for word, mark in legend.items() if word in used))
        lines += [f"Note: {note}" for note in self.notes]
        if not self.ok:
            lines.append(f"'{suggest('trace', 'FROM', 'TO')}' names the cause of a failure.")
        return "\n".join(lines)


def is_running(pod: Object) -> bool:
    """Whether a pod can send and receive."""
    status = pod.get("status", {})
    return status.get("phase") == "Running" and bool(status.get("podIP"))


def columns(
    services: Sequence[Object], pods: Sequence[Object], evidence: Evidence
) -> Iterator[Column]:
    """Return the TCP ports of Services and pods; a pod without known ports is pinged."""
    for service in services:
        ready = sorted({each.ip for each in endpoints_of(service, None, evidence) if each.ready})
        count = len(ready) * _PROBES_PER_ENDPOINT if len(ready) > 1 else 1
        every = ready if is_headless(service) else [service["spec"]["clusterIP"]] * count
        for port in _tcp(ports_of(service), "port"):
            yield Column(f"service/{name_of(service)}:{port}", every[:MAX_PROBES_PER_TARGET], port)
    for pod in pods:
        name, ip = pod["metadata"]["name"], pod["status"]["podIP"]
        ports = {*_tcp(container_ports(pod), "containerPort")}
        for piece in evidence.all("EndpointSlice"):
            if any(ip in each["addresses"] for each in piece.get("endpoints") or ()):
                ports.update(_tcp(piece.get("ports"), "port"))
        for port in sorted(ports) or (0,):
            yield Column(f"pod/{name}:{port}" if port else f"pod/{name}", (ip,), port)


def _tcp(ports: Sequence[Mapping[str, Any]] | None, key: str) -> list[int]:
    return [p[key] for p in ports or () if p.get(key) and p.get("protocol", "TCP") == "TCP"]


def verdict(results: Sequence[str]) -> str:
    """Combine the results of the probes to one target."""
    if "ok" in results:
        return "ok" if {*results} == {"ok"} else "partial"
    return results[0] if results else "not-sent"
