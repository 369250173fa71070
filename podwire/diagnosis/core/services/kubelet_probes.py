"""Explains a failed probe of the kubelet like any connection: by where its server listens.

The probes of a healthy container also fail until its server has started, and in many ways: by a
refusal, a timeout, a status of 5xx or a command's exit code.  So during a container's first start,
``may_be_starting`` excuses every failure unless the evidence shows that waiting will not repair it.
With ``Evidence.strict_probes``, it excuses only a startup probe and the first refusals, and not
even those if a Service has no endpoints because of them.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.model.finding import FindingKind
from podwire.diagnosis.core.services.activity import (
    activity_of,
    failed_calls,
    is_self_check,
)
from podwire.diagnosis.core.services.sockets import (
    bound_to,
    listed_ports,
    wrong_address,
    wrong_family,
)
from podwire.diagnosis.core.views.objects import (
    condition,
    endpoints_of,
    events_of,
    port_numbers,
    selected_pods,
)
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of
from podwire.emulator.kube.client.meta import key_of, parse_time, pod_ips

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Entries, Evidence, Object
    from podwire.diagnosis.core.services.containers import FailedProbe, PodProblem
    from podwire.emulator.host.control.container_activity import FailedCall
    from podwire.emulator.host.control.node_state import Listener

# Even a server that starts immediately can miss its first probes, but fewer than this.
_FAILURES_AT_START: Final = 3
# The values of the label k8s-app of the cluster's own daemons, which have nothing to load.
_PROMPT_DAEMONS: Final = ("kube-dns", "calico-node")
# How the kubelet, curl, wget and shells report a request or a command that is wrong in itself.
# The statuses 408, 425 and 429 ask the client to try again.
_WRONG_REQUEST: Final = re.compile(
    r"(statuscode:|returned error:|HTTP/1\.[01]) 4(?!08|25|29)\d\d|response to HTTPS client"
    r"|stopped after \d+ redirects|does not implement|code = (NotFound|Unimplemented)"
    r"|(executable file|command|:) not found"
)
# A kernel accepts or refuses a connection however busy its server is.
_NO_HANDSHAKE: Final = re.compile("i/o timeout|no route to host|unreachable")
# A lost packet can explain the last probe for this long, at the default period.
_RECENT_LOSS_S: Final = 30.0
_LOOPBACK_HOSTS: Final = ("localhost", "127.0.0.1", "::1")
# A pod's first status can be written just after its container has started.
_STATUS_DELAY_S: Final = 1.0


def with_listeners(problem: PodProblem, probe: FailedProbe, evidence: Evidence) -> PodProblem:
    """Add to the problem of a refused probe why its port is closed, if that is known."""

    def because(reason: str, remedy: str) -> PodProblem:
        return problem._replace(predicate=f"{problem.predicate}, because {reason}", remedy=remedy)

    port = _refused_port(probe, evidence)
    if not port:
        return problem
    setting = f"the {probe.kind}Probe of container {probe.container.name}"
    if host := _other_host(probe):
        place = f"{host} on the node" if host in _LOOPBACK_HOSTS else host
        return because(
            f"the kubelet connects to {place}, not to the pod",
            f"To probe the pod itself, remove the host from {setting}",
        )
    listeners = _listeners(probe, port, evidence)
    if listeners is None:
        return problem

    if bound := bound_to(port, "tcp", listeners):
        if mismatch := wrong_family(_address(probe), port, bound):
            explained = because(f"the server {mismatch.predicate}", mismatch.remedy)
            return explained._replace(kind=FindingKind.POD_PROBE_FAMILY)
        if mismatch := wrong_address(_address(probe), bound):
            return because(f"the server {mismatch.predicate}", mismatch.remedy)
        return problem
    if listeners:
        return because(
            f"the pod listens on {listed_ports(listeners, port)} only",
            f"Correct the port in {setting}, or make the server listen on port {port}",
        )
    log = probe.container.read_log()
    if probe.restarts_container:
        change = "raise the failureThreshold of" if probe.kind == "startup" else "delay"
        return because(
            "the container listened on no port when the kubelet killed it",
            log.with_advice(f"If it needs longer to start, {change} {setting}. {log.advice}"),
        )
    return because("the container listens on no port", log)


def _refused_port(probe: FailedProbe, evidence: Evidence) -> int:
    """Return the port that has refused a probe or its command, or else 0."""
    if probe.connection:
        return probe.port if probe.is_refused else 0
    # A port with any listener may have accepted the command at another address of localhost.
    for port in (call["port"] for call in _self_checks(probe, evidence)):
        if not bound_to(port, "tcp", _listeners(probe, port, evidence) or []):
            return port
    return 0


def _self_checks(probe: FailedProbe, evidence: Evidence) -> list[FailedCall]:
    """Return the failed connections of a probe's command to its own pod."""
    container = probe.container
    activity = activity_of(container.pod, container.name, evidence)
    calls = activity["failed_calls"] if activity else ()
    return [call for call in calls if is_self_check(call, container.pod)]


def may_be_starting(probe: FailedProbe, evidence: Evidence) -> bool:
    """Return whether a probe may fail only because its server has not finished starting."""
    pod = probe.container.pod
    if not _is_first_start(probe) or _has_failed_review(pod, evidence):
        return False
    events = events_of(pod, evidence, "Unhealthy")
    is_early = all(event.get("count", 1) < _FAILURES_AT_START for event in events)
    is_early_refusal = is_early and all("refused" in event.get("message", "") for event in events)
    # ``started`` is false until the startup probe succeeds, whose failures are expected.
    is_expected = is_early_refusal or not probe.container.status.get("started", True)
    if evidence.strict_probes:
        return is_expected and not evidence.find(_index_awaited_pods, key_of(pod))
    if is_expected:
        return True
    if not is_early and dig(pod, "metadata", "labels", "k8s-app") in _PROMPT_DAEMONS:
        return False
    return not is_mistaken(probe, evidence) and not _is_obstructed(probe, evidence)


def _index_awaited_pods(evidence: Evidence) -> Entries:
    """Index the pods of the Services that have no endpoints, by their keys."""
    for service in evidence.all("Service"):
        if not endpoints_of(service, None, evidence):
            for pod in selected_pods(service, evidence):
                yield key_of(pod), pod


def is_mistaken(probe: FailedProbe, evidence: Evidence) -> bool:
    """Return whether a probe does not fit its server: by its host, port, path or command."""
    has_unknown_port = bool(probe.connection) and not probe.port
    if has_unknown_port or _other_host(probe) or _WRONG_REQUEST.search(probe.output):
        return True
    if probe.is_refused:
        return _listens_elsewhere(_address(probe), probe.port, probe, evidence)
    if probe.connection:
        return False
    # The connections of a command show which port it checks.
    checks = _self_checks(probe, evidence)
    misses = [_listens_elsewhere(call["address"], call["port"], probe, evidence) for call in checks]
    # A client tries each address of localhost, and needs only one.
    return bool(misses) and all(misses)


def _listens_elsewhere(address: str, port: int, probe: FailedProbe, evidence: Evidence) -> bool:
    """Return whether a probe's server has opened its ports, but none for this address and port."""
    listeners = _listeners(probe, port, evidence) or []
    if bound := bound_to(port, "tcp", listeners):
        # The port may have been opened since the last probe.
        return wrong_address(address, bound) is not None
    # A server can open the ports that it declares one after the other.
    open_ports = {listener["port"] for listener in listeners if listener["protocol"] == "tcp"}
    return bool(open_ports) and not {port, *open_ports} <= port_numbers(probe.container.spec)


def _is_obstructed(probe: FailedProbe, evidence: Evidence) -> bool:
    """Return whether a probe fails outside its server: in the network, or at another server."""
    pod = probe.container.pod
    if not probe.connection:
        return any(call["failed_probes"] for call in failed_calls(pod, evidence))
    if _NO_HANDSHAKE.search(probe.output):
        return True
    # This timeout has the same words for a busy server and for lost packets.
    return "deadline exceeded" in probe.output and _loses_packets(probe, evidence)


def _loses_packets(probe: FailedProbe, evidence: Evidence) -> bool:
    """Return whether a node has recently dropped packets between the kubelet and a probed port."""
    server = _address(probe), probe.port
    for history in filter(None, (node["history"] for node in evidence.nodes.values())):
        for drop in history["drops"]:
            is_recent = history["now"] - drop["last"] <= _RECENT_LOSS_S
            is_from_pod = drop["source"] in evidence.pods_by_address
            is_of_probe = (drop["destination"], drop["port"]) == server and not is_from_pod
            if is_recent and is_of_probe and drop["reason"] != "no_socket":
                return True
    return False


def _has_failed_review(pod: Object, evidence: Evidence) -> bool:
    """Return whether a pod is a CoreDNS that reports what is wrong with it."""
    review = evidence.dns_reviews.get(name_of(pod))
    return review is not None and review["reason"] is not None


def _is_first_start(probe: FailedProbe) -> bool:
    """Return whether a container is in its first run, in which it has not been ready yet."""
    container = probe.container
    if probe.restarts_container or container.status["restartCount"] or not container.is_running:
        return False
    unready_at = parse_time(condition(container.pod, "ContainersReady").get("lastTransitionTime"))
    started_at = parse_time(dig(container.status, "state", "running", "startedAt"))
    return unready_at <= started_at + _STATUS_DELAY_S


def _other_host(probe: FailedProbe) -> str:
    """Return the ``host`` of a probe if that is outside its pod, or else ""."""
    pod, host = probe.container.pod, str(probe.connection.get("host", ""))
    shares_loopback = pod["spec"].get("hostNetwork") and host in _LOOPBACK_HOSTS
    return "" if shares_loopback or host in pod_ips(pod) else host


def _address(probe: FailedProbe) -> str:
    """Return the pod's address that a probe uses, whichever IP version is being examined."""
    host: str = probe.connection.get("host") or pod_ips(probe.container.pod)[0]
    return "127.0.0.1" if host == "localhost" else host


def _listeners(probe: FailedProbe, port: int, evidence: Evidence) -> list[Listener] | None:
    """Return the listeners that a probe of a port has met, except other containers' other ports.

    The result is None if they are unknown.
    """
    container, pod = probe.container, probe.container.pod
    owner = evidence.owners.get(dig(pod, "status", "podIP") or "")
    if owner is None:
        return None
    activity = activity_of(pod, container.name, evidence)
    if probe.restarts_container and activity and activity["last_listeners"] is not None:
        listeners = activity["last_listeners"]
    elif container.is_running:
        listeners = owner.namespace["listeners"]
    else:
        return None

    of_others: set[int] = set()
    for spec in (*items(pod, "spec", "initContainers"), *items(pod, "spec", "containers")):
        if spec["name"] != container.name:
            of_others |= port_numbers(spec) - {port}
    return [listener for listener in listeners if listener["port"] not in of_others]
