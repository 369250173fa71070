"""Decides whether a container fails because of a failed call, or only along with it.

Many programs make calls that they can do without, such as those for metrics.  So a call counts as
needed only if the container's behavior shows it:

- Cluster DNS and the HTTP proxies are not ready until they have read the API for the first time.
- A container that exits did so right after the call, and its last words are about that call.
- A server makes the call while its probe fails.  If its probes fail at different calls, such as a
  lookup and the connection after it, these must have worked before, and have one cause.
- A server that is still starting logs that it waits, if the cluster has no trace of what it calls.
- Any other container is blocked in the call or keeps repeating it, and is busy with nothing else.

A kill by a probe counts like an exit, unless the probe does not fit the server.  But such a server
may only be slow, so ``is_in_doubt`` makes the finding name both possibilities.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.dns.names import parse_name, why_no_service
from podwire.diagnosis.core.model.families import version_of
from podwire.diagnosis.core.model.finding import FindingKind
from podwire.diagnosis.core.policies.evaluation import end_at
from podwire.diagnosis.core.policies.needs import is_watch_of_api
from podwire.diagnosis.core.services.activity import (
    TOLERANCE_S,
    activity_of,
    failed_calls,
    failing_container,
    is_loopback,
    may_listen,
    persists,
)
from podwire.diagnosis.core.services.addresses import services_at
from podwire.diagnosis.core.services.containers import container_problems
from podwire.diagnosis.core.services.kubelet_probes import is_mistaken
from podwire.diagnosis.core.services.pods import is_ready, why_not_ready
from podwire.diagnosis.core.views.objects import last_warning, ports_of
from podwire.diagnosis.core.views.pod_sources import workload_of
from podwire.emulator.kube.apimachinery.objects import is_true, name_of, namespace_of
from podwire.emulator.kube.client.meta import pod_ips

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.host.control.container_activity import ContainerActivity, FailedCall

# One probe can coincide with a call by chance.
MIN_FAILED_PROBES: Final = 2
# The default of glibc and musl.
RESOLVER_TIMEOUT_S: Final = 5.0
# A loop can give up, or be killed, at the end of a pause.
MAX_RETRY_PAUSE_S: Final = 15.0
# How C libraries, language runtimes and common tools describe a failed connection or lookup.
_NETWORK_ERROR: Final = re.compile(
    r"refused|timed out|timeouterror|i/o timeout|unreachable|no route to|connect(ion)?error"
    r"|(not|n't|unable to|failed to) (connect|resolve)|connect\w* (call )?failed|bad address"
    r"|service not known|name resolution|no such host|unknown ?host|enotfound|eai_again|gaierror",
    re.IGNORECASE,
)
_WAITING: Final = re.compile(r"\bwait", re.IGNORECASE)


def is_needed(call: FailedCall, pod: Object, evidence: Evidence) -> bool:
    """Return whether the evidence shows that a pod does not serve because a call fails."""
    container = failing_container(pod, evidence)
    if container is None or _replica_does_without(call, pod, container, evidence):
        return False
    if _is_first_read_of_api(call, pod, evidence):
        return True
    line, calls = container["last_line"], failed_calls(pod, evidence)
    is_named = any(has_word(line, host) for host in hosts_of(call, evidence))
    if call["is_shared"] and not is_named:
        return False
    is_reported = is_named or not line or bool(_NETWORK_ERROR.search(line))
    is_of_probes = call["failed_probes"] >= MIN_FAILED_PROBES
    if is_of_probes and not _has_rival(call, calls, among_probes=True):
        return True
    if _has_other_reason(call, pod, container, evidence) and not _WAITING.search(line):
        return False
    if (exit_age_s := container["exit_age_s"]) is not None:
        until_exit_s = call["last_age_s"] - exit_age_s
        if is_named:
            return until_exit_s <= MAX_RETRY_PAUSE_S
        # A lookup without a response is dated by its last query, after which the resolver waits.
        limit_s = TOLERANCE_S + (RESOLVER_TIMEOUT_S if call["error"] == "timeout" else 0.0)
        return is_reported and call["is_last"] and until_exit_s <= limit_s
    if is_true(pod, "Initialized") and may_listen(pod, container, evidence):
        return False
    is_logged_in_step = container["last_line_age_s"] <= _longest_pause_s(call)
    is_occupied = persists(call) and not _has_rival(call, calls, among_probes=False)
    return is_occupied and (is_reported or is_logged_in_step)


def is_in_doubt(call: FailedCall, pod: Object, evidence: Evidence) -> bool:
    """Return whether a pod that seems to need a call may only be too slow for its probe."""
    container = failing_container(pod, evidence)
    if container is None or not _was_killed(pod, container, evidence):
        return False
    if _is_first_read_of_api(call, pod, evidence):
        return False
    return call["failed_probes"] < MIN_FAILED_PROBES and not _WAITING.search(container["last_line"])


def calls_of_probes(pod: Object, evidence: Evidence) -> list[FailedCall]:
    """Return calls of which a pod's probe needs at least one; [] if that is not evident."""
    calls = [call for call in failed_calls(pod, evidence) if call["failed_probes"]]
    if any(call["is_shared"] or not call["has_succeeded"] for call in calls):
        return []
    is_repeated = sum(call["failed_probes"] for call in calls) >= MIN_FAILED_PROBES
    # The probe of the newest call may still be running.
    is_only_in_probes = all(call["failures"] <= call["failed_probes"] + 1 for call in calls)
    return calls if is_repeated or is_only_in_probes else []


def _is_first_read_of_api(call: FailedCall, pod: Object, evidence: Evidence) -> bool:
    """Return whether a program that is known to wait for the API server has never reached it."""
    if call["name"] or call["has_succeeded"]:
        return False
    view = evidence.of_version(version_of(call["address"]))
    server = end_at(call["address"], call["port"], view)
    return any(is_watch_of_api(end_at(ip, 0, view), server, view) for ip in pod_ips(pod))


def _was_killed(pod: Object, container: ContainerActivity, evidence: Evidence) -> bool:
    """Return whether a failed probe has ended a container's last run."""
    reason = last_warning(pod, evidence, "Killing", container=container["name"])
    return container["exit_age_s"] is not None and "probe" in reason


def _has_other_reason(
    call: FailedCall, pod: Object, container: ContainerActivity, evidence: Evidence
) -> bool:
    """Return whether a wrong probe or a normal start explains the state of a main container."""
    if not is_true(pod, "Initialized"):
        return False
    if container["exit_age_s"] is not None:
        probes = (problem.probe for problem in container_problems(pod, evidence) if problem.probe)
        return any(probe.restarts_container and is_mistaken(probe, evidence) for probe in probes)
    state = why_not_ready(pod, evidence)
    is_starting = state is not None and state.kind == FindingKind.POD_STARTING
    return is_starting and _has_unknown_target(call, pod, evidence)


def _has_unknown_target(call: FailedCall, pod: Object, evidence: Evidence) -> bool:
    """Return whether a call's server neither exists, nor has existed, nor has a similar name."""
    if call["has_succeeded"]:
        return False
    if is_loopback(call):
        return not _may_mean_server(call["port"], pod, evidence)
    if not call["name"]:
        address = call["address"]
        view = evidence.of_version(version_of(address))
        return address not in view.owners and not services_at(address, view)
    name = parse_name(call["name"], namespace_of(pod), evidence)
    if name is None:
        return True
    if name.find(evidence):
        return False
    return why_no_service(name, evidence).kind == FindingKind.NAME_UNKNOWN


def _may_mean_server(port: int, pod: Object, evidence: Evidence) -> bool:
    """Return whether a call to localhost can be meant for a sidecar, or for a Service."""
    if pod["spec"]["containers"][1:] or pod["spec"].get("initContainers"):
        return True
    offered = (each for service in evidence.all("Service") for each in ports_of(service))
    return any(port in (each["port"], each.get("targetPort")) for each in offered)


def hosts_of(call: FailedCall, evidence: Evidence) -> list[str]:
    """Return the words by which a program can refer to the server of a call."""
    if call["name"]:
        return [call["name"], call["name"].partition(".")[0]]
    if is_loopback(call):
        return [call["address"], f"localhost:{call['port']}"]
    services = services_at(call["address"], evidence.of_version(version_of(call["address"])))
    return [call["address"], *map(name_of, services)]


def has_word(text: str, word: str) -> bool:
    """Return whether a text has a name or a number, and not as a part of a longer one."""
    return bool(re.search(rf"(?<![\w.-]){re.escape(word)}(?![\w-])", text, re.IGNORECASE))


def _longest_pause_s(call: FailedCall) -> float:
    """Return the longest pause that fits the average pace of a repeated call."""
    return 2 * (call["first_age_s"] - call["last_age_s"]) / call["failures"] + TOLERANCE_S


def _purpose(call: FailedCall) -> tuple[str, int, str]:
    return call["name"], call["port"], call["address"]


def _has_rival(call: FailedCall, calls: list[FailedCall], *, among_probes: bool) -> bool:
    """Return whether a call to another server fails in the same way, so either may be needed."""
    for other in calls:
        # A client tries all addresses of one name in turn.
        is_in_turn = abs(other["failures"] - call["failures"]) <= 1
        is_same = (other["name"], other["port"]) == (call["name"], call["port"]) and is_in_turn
        if is_same or other["last_age_s"] > call["first_age_s"]:
            continue
        if other["failed_probes"] >= call["failed_probes"] if among_probes else persists(other):
            return True
    return False


def _replica_does_without(
    call: FailedCall, pod: Object, container: ContainerActivity, evidence: Evidence
) -> bool:
    """Return whether another pod of the workload serves although this call never worked there."""
    for other in evidence.all("Pod"):
        if workload_of(other) != workload_of(pod) or not is_ready(other):
            continue
        replica = activity_of(other, container["name"], evidence)
        if replica is None or failing_container(other, evidence):
            continue
        for its_call in replica["failed_calls"]:
            if _purpose(its_call) == _purpose(call) and not its_call["has_succeeded"]:
                return True
    return False
