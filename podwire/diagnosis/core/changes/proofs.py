"""Decides whether the failure of a pod shows a change, which is otherwise only a suspect.

That a pod has failed ever since a change proves nothing: any restart exposes every fault since the
previous start.  The scheduler's decision can be repeated without the change.  A program's cannot,
so the changed value itself must appear in the failure: in the kubelet's error, the failing probe,
the server's sockets or the last log line.
"""

from __future__ import annotations

import re
from collections import Counter
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.diagnosis.core.changes.scope import references_of
from podwire.diagnosis.core.journal.search import after
from podwire.diagnosis.core.model.finding import FindingKind
from podwire.diagnosis.core.services.activity import failed_calls, last_line
from podwire.diagnosis.core.services.containers import container_statuses
from podwire.diagnosis.core.services.sockets import is_closed, listeners_at
from podwire.diagnosis.core.views.objects import condition, containers_of, events_of, subject
from podwire.diagnosis.core.views.selectors import pod_template
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.client.meta import created_at, parse_time

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.emulator.kube.changes.differences import Difference
    from podwire.emulator.kube.changes.undo import Undo

# A pod that has failed this soon after its creation has never worked.
START_S: Final = 15
# A shorter word, such as an exit code, is in a log line by chance.
MIN_WORD_CHARACTERS: Final = 4
# By the kind of a finding that quotes what a pod lacks: the fields that can request it.
_REQUESTS: Final = {
    FindingKind.POD_IMAGE: ("image",),
    FindingKind.STAND_IN: ("image",),
    FindingKind.POD_GATE: ("conditionType",),
    FindingKind.POD_NODE_MISSING: ("nodeName",),
    FindingKind.POD_CONFIGURATION: ("key", "runAsNonRoot", "command"),
    FindingKind.POD_VOLUME: ("key", "claimName"),
}
_PROBE_TARGETS: Final = ("httpGet", "tcpSocket", "grpc", "exec")
_WORD: Final = re.compile(r"::1?(?!\w)|[\w/-]+(?:\.[\w/-]+)*")


def shows(undo: Undo, finding: Finding, pod: Object, evidence: Evidence) -> bool:
    """Return whether a trial, or the failure itself, shows that a change has broken a pod."""
    if finding.kind == FindingKind.POD_UNSCHEDULABLE:
        return _fits(pod, after(undo, evidence)) and not _fits(pod, evidence)
    if finding.kind in _REQUESTS:
        return any(_has(finding.cause, name) for name in _new_needs(undo, finding.kind))
    if finding.kind == FindingKind.TARGET_PORT_NAME:
        removed = _port_names(undo.result) - _port_names(undo.current)
        return any(_has(finding.cause, name) for name in removed)
    if _has_moved_socket(undo, finding, pod, evidence):
        return True
    # The fault may be at the other end of the call, whatever the program has logged.
    if failed_calls(pod, evidence):
        return False
    if finding.kind in (FindingKind.POD_PROBE, FindingKind.POD_PROBE_FAMILY):
        return _has_set_probe(undo, finding, pod) and _has_never_worked(undo, pod, evidence)
    # The last line of a program that still runs need not be an error.
    if finding.kind != FindingKind.POD_CRASH:
        return False
    if any(_cites(last_line(pod, evidence), part, undo) for part in undo.differences):
        return True
    return _has_replaced_program(undo, pod) and _has_never_worked(undo, pod, evidence)


def _fits(pod: Object, evidence: Evidence) -> bool:
    """Return whether the scheduler finds a node for a pod, apart from its volumes."""
    from podwire.agents.scheduler.core.algorithm import fits_any_node
    from podwire.agents.scheduler.core.cluster import ClusterState, pod_info

    cluster = ClusterState()
    for node in evidence.all("Node"):
        cluster.set_node(node)
    for other in evidence.all("Pod"):
        if other["spec"].get("nodeName") and "status" in other and not is_finished(other):
            cluster.confirm(pod_info(other), other["spec"]["nodeName"])
    pending = evidence.get(*subject("Pod", pod)) or pod
    return fits_any_node(pod_info(pending), cluster)


# What the kubelet reports


def _new_needs(undo: Undo, kind: FindingKind) -> set[str]:
    """Return the names of what a change has made a pod request, or has taken from it."""
    if undo.current is None:
        return {undo.key.name}
    if undo.key.kind == "ConfigMap":
        return {*(dig(undo.result, "data") or ())} - {*undo.current.get("data", ())}
    return _needs(undo.current, kind) - _needs(undo.result, kind)


def _needs(source: Object | None, kind: FindingKind) -> set[str]:
    template = pod_template(source)
    needs = {reference.name for reference in references_of(template, "")}
    for field, value in _values(template.get("spec")):
        if field in _REQUESTS[kind] and value:
            needs.add(field if value is True else str(value))
    return needs


def _port_names(source: Object | None) -> set[str]:
    ports = [port for each in _containers(source).values() for port in items(each, "ports")]
    return {port["name"] for port in ports if port.get("name")}


def _has_set_probe(undo: Undo, finding: Finding, pod: Object) -> bool:
    """Return whether a change has added the probe that fails, or has given it another target."""
    kinds = ("readiness", "liveness", "startup")
    probes = [f"{kind}Probe" for kind in kinds if f"{kind} probe" in finding.cause]
    old, new = _failing_container(undo, pod)
    return any(_target(old, probe) != _target(new, probe) for probe in probes)


def _target(container: Object, probe: str) -> list[Any]:
    """Return what a container's probe checks, with the declaration of a named port."""
    targets = [dig(container, probe, field) for field in _PROBE_TARGETS]
    names = [target.get("port", "") for target in targets if target]
    return [*targets, *(port for port in items(container, "ports") if port.get("name") in names)]


# What the program does


def _has_moved_socket(undo: Undo, finding: Finding, pod: Object, evidence: Evidence) -> bool:
    """Return whether a change has removed the closed port, or written where a server listens."""
    ip = dig(pod, "status", "podIP") or ""
    listeners = listeners_at(ip, evidence)
    if not listeners:
        return False
    removed, added = _edited_words(*undo.differences)
    if "localhost" in added:
        added |= {"127.0.0.1", "::1"}
    named = {int(word) for word in _WORD.findall(finding.cause) if word.isdecimal()}
    closed = {
        port
        for port in named
        if all(is_closed(ip, port, each, evidence) for each in ("tcp", "udp"))
    }

    misplaced = {each["address"] for each in listeners if each["port"] in closed}
    if misplaced:
        return bool(misplaced & added or removed & {"0.0.0.0", "::"})
    ports = {str(each["port"]) for each in listeners}
    if former := {int(word) for word in removed if word.isdecimal()}:
        # If the former port is not the closed one, the undo would not open that.
        is_replaced = ports & added or not any(word.isdecimal() for word in added)
        return bool(former & closed and is_replaced)
    return bool(closed) and ports <= added


def _cites(line: str, part: Difference, undo: Undo) -> bool:
    """Return whether a log line names a changed line of a file, a changed setting or its value."""
    if part.line:
        # A parser notices a missing delimiter only in the next line.
        numbers = range(part.line, part.line + len((part.after or "").splitlines()) + 1)
        if any(_has(line, f"{part.path[-1]}:{number}") for number in numbers):
            return True
    removed, added = _edited_words(part)
    for word in (added or removed) | _setting_names(part, undo):
        # An ordinary word such as "error" counts only as a quotation, and not as a value in JSON.
        is_quoted = re.search(rf"""[^:] ["'`]{re.escape(word)}["'`]""", line)
        is_distinctive = not word.isalpha() and len(word) >= MIN_WORD_CHARACTERS
        if is_quoted or (is_distinctive and _has(line, word)):
            return True
    return False


def _setting_names(part: Difference, undo: Undo) -> set[str]:
    """Return the name of the variable or key whose whole value a difference has replaced."""
    if part.path[0] == "data":
        # The name of a file is in every complaint about it.
        key = str(part.path[-1])
        return {key} if (part.after is None and not part.line) or key.isidentifier() else set()
    if part.path[-1] != "value":
        return set()
    variable: Any = undo.change["after"]
    for step in part.path[:-1]:
        variable = variable[step]
    return {variable["name"]} if "name" in variable else set()


def _has_replaced_program(undo: Undo, pod: Object) -> bool:
    """Return whether the executable that exits is one that a change has chosen."""
    old, new = _failing_container(undo, pod)
    return items(old, "command")[:1] != items(new, "command")[:1]


def _has_never_worked(undo: Undo, pod: Object, evidence: Evidence) -> bool:
    """Return whether a pod was created with a change, and has failed from its start."""
    # A timestamp has whole seconds, and a pod's own precedes its entry in the journal.
    if created_at(pod) < int(undo.change["time"]) and undo.key.kind != "Pod":
        return False
    times = [condition(pod, "Ready").get("lastTransitionTime")]
    times += [
        each.get("firstTimestamp") for each in events_of(pod, evidence, "BackOff", "Unhealthy")
    ]
    return min(map(parse_time, times)) <= created_at(pod) + START_S


# The parts of a change


def _containers(source: Object | None) -> dict[str, Object]:
    return {each["name"]: each for each in containers_of(pod_template(source))}


def _failing_container(undo: Undo, pod: Object) -> tuple[Object, Object]:
    """Return the settings of a pod's first unready container without a change, and with it."""
    name = next((each["name"] for each in container_statuses(pod) if not each.get("ready")), "")
    return _containers(undo.result).get(name, {}), _containers(undo.current).get(name, {})


def _values(value: object, field: str = "") -> Iterator[tuple[str, object]]:
    """Yield each scalar in a JSON value, after the name of its field."""
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from _values(inner, key)
    elif isinstance(value, list):
        for item in value:
            yield from _values(item, field)
    elif value is not None:
        yield field, value


def _edited_words(*parts: Difference) -> tuple[set[str], set[str]]:
    """Return the words that differences have removed, and those that they have added."""
    old, new = _words([part.before for part in parts]), _words([part.after for part in parts])
    return set(old - new), set(new - old)


def _words(value: object) -> Counter[str]:
    return Counter(word for _, each in _values(value) for word in _WORD.findall(str(each)))


def _has(text: str, name: str) -> bool:
    """Return whether a text has a name, and not only a longer one."""
    return re.search(rf"(?<![\w.-]){re.escape(name)}(?![\w-]|\.\w)", text) is not None
