"""Finds two objects that claim one address and port, of which only one can get the connections.

The API server keeps ClusterIPs and node ports unique.  But it accepts any address in a Service's
``externalIPs``, and any ``hostPort``, and the nodes' rules for these then capture the traffic of a
Service, a pod or a node's own server.

The *intruder* is the claim that the journal shows to be newer.  Without a journal, it is the
external IP or the host port.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.diagnosis.core.journal.search import search
from podwire.diagnosis.core.journal.undoing import (
    by_undoing,
    changed_subject,
)
from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind, Subject
from podwire.diagnosis.core.services.addresses import node_at, services_at, with_node_port
from podwire.diagnosis.core.services.listeners import owner_of
from podwire.diagnosis.core.services.sockets import is_closed
from podwire.diagnosis.core.views.objects import (
    endpoints_of,
    kubectl,
    label,
    ports_of,
    protocol_of,
    punctuated,
    show,
    subject,
)
from podwire.diagnosis.core.views.pod_sources import workload_of
from podwire.diagnosis.core.views.selectors import pod_template
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text.phrases import capitalized
from podwire.emulator.kube.apimachinery.hostports import host_ports
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.client.meta import created_at
from podwire.emulator.net.addr import join_host_port

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.diagnosis.core.model.attempt import Attempt, Exchange
    from podwire.diagnosis.core.model.evidence import Entries, Evidence, Object
    from podwire.emulator.kube.changes.undo import Undo


class Socket(NamedTuple):
    """What a client connects to."""

    ip: str
    port: int
    protocol: str

    def __str__(self) -> str:
        return f"{join_host_port(self.ip, self.port)}/{self.protocol.upper()}"


class _Claim(NamedTuple):
    """A claim to a socket; only a claim by a ``field``, such as "hostPort", can intrude."""

    name: str
    # The addresses that get the connections if this claim wins.
    receivers: frozenset[str]
    owner: Subject | None = None  # None for a program that listens on the socket
    field: str = ""


def _index_host_ports(evidence: Evidence) -> Entries:
    """Index the pods by each socket that their host ports claim."""
    for pod in evidence.all("Pod"):
        spec = pod["spec"]
        if spec.get("hostNetwork") or is_finished(pod) or not dig(pod, "status", "podIP"):
            continue
        for entry in host_ports(spec):
            ip = entry.ip if entry.ip not in ("", "0.0.0.0") else dig(pod, "status", "hostIP")
            yield Socket(ip, entry.port, entry.protocol.lower()), pod


def _claims(socket: Socket, evidence: Evidence) -> list[_Claim]:
    """Return all claims to a socket."""
    claims: list[_Claim] = []
    for service in services_at(socket.ip, evidence):
        field = "externalIPs" if socket.ip in items(service, "spec", "externalIPs") else ""
        claims += _of_service(service, "port", field, socket, evidence)
    if node_at(socket.ip, evidence):
        for service in with_node_port(socket.port, evidence):
            claims += _of_service(service, "nodePort", "nodePort", socket, evidence)
    for pod in evidence.find(_index_host_ports, socket):
        receivers = frozenset([pod["status"]["podIP"]])
        claims.append(_Claim(f"pod {label(pod)}", receivers, workload_of(pod), "hostPort"))
    if _has_own_server(socket, evidence):
        claims.append(_Claim(owner_of(socket.ip, evidence), frozenset([socket.ip])))
    return claims


def _has_own_server(socket: Socket, evidence: Evidence) -> bool:
    """Return whether a program listens on a socket."""
    if socket.ip not in evidence.owners or socket.protocol == "sctp":
        return False
    return not is_closed(*socket, evidence)


def _of_service(
    service: Object, number: str, field: str, socket: Socket, evidence: Evidence
) -> Iterator[_Claim]:
    """Yield the claim of the Service's port whose field ``number`` has a socket's port."""
    for port in ports_of(service):
        if (port.get(number), protocol_of(port)) == socket[1:]:
            receivers = frozenset(each.ip for each in endpoints_of(service, port, evidence))
            yield _Claim(f"Service {label(service)}", receivers, subject("Service", service), field)


class _Conflict(NamedTuple):
    """Two claims to a socket that lead to different servers."""

    socket: Socket
    intruder: _Claim
    victim: _Claim


def _conflict_at(socket: Socket, evidence: Evidence) -> _Conflict | None:
    claims = _claims(socket, evidence)
    suspects = [claim for claim in claims if claim.field]
    if len(claims) < 2 or not suspects:
        return None

    def suspicion(claim: _Claim) -> tuple[float, bool, float]:
        undo = _undo_of(claim, socket, evidence)
        obj = evidence.get(*claim.owner) if claim.owner else None
        time = undo.change["time"] if undo else 0.0
        return time, claim.field != "nodePort", created_at(obj) if obj else 0.0

    intruder = max(suspects, key=suspicion)
    for victim in claims:
        is_shared = victim.receivers and victim.receivers == intruder.receivers
        if victim.owner != intruder.owner and not is_shared:
            return _Conflict(socket, intruder, victim)
    return None


def _undo_of(claim: _Claim, socket: Socket, evidence: Evidence) -> Undo | None:
    """Return the newest undo after which an object no longer claims a socket."""
    own = search(evidence).where(lambda undo: changed_subject(undo) == claim.owner)
    return own.first(
        lambda undo: not (undo.result and _has_claim(undo.result, claim.field, socket))
    )


def _has_claim(obj: Object, field: str, socket: Socket) -> bool:
    """Return whether the settings of a Service, a pod or a workload claim a socket by a field."""
    if field == "hostPort":
        return any(entry.port == socket.port for entry in host_ports(pod_template(obj)["spec"]))
    if field == "nodePort":
        return any(port.get("nodePort") == socket.port for port in ports_of(obj))
    has_port = any(port["port"] == socket.port for port in ports_of(obj))
    return has_port and socket.ip in items(obj, "spec", "externalIPs")


def _finding(conflict: _Conflict, evidence: Evidence) -> Finding:
    socket, intruder, victim = conflict
    assert intruder.owner is not None
    value = socket.ip if intruder.field == "externalIPs" else socket.port
    name = capitalized(intruder.name)
    cause = (
        f"{name} has {intruder.field} {value}, so it claims the connections to {socket}, "
        f"which belong to {victim.name}"
    )
    remedy = _remedy(intruder, socket, evidence)
    return Finding(FindingKind.ADDRESS_CAPTURED, Depth.SERVICE, cause, remedy, intruder.owner)


def _remedy(intruder: _Claim, socket: Socket, evidence: Evidence) -> str:
    """Return the remedy that ends a claim, and keeps its object if that is possible."""
    assert intruder.owner is not None
    undo = _undo_of(intruder, socket, evidence)
    if undo and undo.result is not None:
        return by_undoing(undo, "Undo the change that added it")
    kind, name, namespace = intruder.owner
    obj = evidence.get(*intruder.owner) or {"metadata": {"name": name, "namespace": namespace}}
    if pointer := _pointer(obj, intruder.field, socket):
        operation = f'[{{"op":"remove","path":"{pointer}"}}]'
        command = kubectl("patch", obj, kind.lower(), "--type=json", "-p", operation)
        return Remedy("Remove that setting", command)
    if undo:
        return by_undoing(undo, f"Delete {kind} {name}, and create it with another port")
    return Remedy("Use another port; see", show(obj, kind.lower()))


def _pointer(obj: Object, field: str, socket: Socket) -> str:
    """Return the JSON pointer of a claim; "" if it cannot be removed, as from a pod."""
    if field == "externalIPs":
        return f"/spec/externalIPs/{obj['spec']['externalIPs'].index(socket.ip)}"
    for index, port in enumerate(ports_of(obj)):
        if port.get("nodePort") == socket.port:
            return f"/spec/ports/{index}/nodePort"
    for index, container in enumerate(items(obj, "spec", "template", "spec", "containers")):
        for position, port in enumerate(items(container, "ports")):
            if port.get("hostPort") == socket.port:
                return f"/spec/template/spec/containers/{index}/ports/{position}/hostPort"
    return ""


def captured(attempt: Attempt, evidence: Evidence) -> tuple[Finding, Exchange] | None:
    """Return the cause and the probe if an intruder has got one of an attempt's connections."""
    for exchange in attempt.made_for("connect"):
        conflict = _conflict_at(
            Socket(exchange.address, exchange.port, exchange.protocol), evidence
        )
        if conflict is None:
            continue
        intruder, victim = conflict.intruder, conflict.victim
        if intruder.receivers:
            is_captured = exchange.endpoint in intruder.receivers - victim.receivers
        else:
            # kube-proxy rejects the connections to a Service without endpoints.
            is_captured = exchange.result == "refused" and exchange.endpoint == exchange.address
        if is_captured:
            return punctuated(_finding(conflict, evidence)), exchange
    return None


def explain_captured(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the cause if an attempt has failed at an intruder."""
    if not any(exchange.failed for exchange in attempt.exchanges):
        return None
    found = captured(attempt, evidence)
    return found[0] if found else None


def check_claims(evidence: Evidence) -> Iterator[Finding]:
    """Yield each external IP and host port that conflicts with another claim."""
    sockets = [socket for socket, _ in _index_host_ports(evidence) if isinstance(socket, Socket)]
    for service in evidence.all("Service"):
        for ip in items(service, "spec", "externalIPs"):
            sockets += [Socket(ip, port["port"], protocol_of(port)) for port in ports_of(service)]
    for socket in dict.fromkeys(sockets):
        if conflict := _conflict_at(socket, evidence):
            yield _finding(conflict, evidence)
