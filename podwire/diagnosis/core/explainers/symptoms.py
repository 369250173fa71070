"""Describes a failed or degraded attempt whose cause no layer knows."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.cluster.client.trace_text import heading, last_seen
from podwire.diagnosis.core.model.attempt import first_failed
from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind, Subject
from podwire.diagnosis.core.packets.flooding import without_copies
from podwire.diagnosis.core.packets.journey import journey_of
from podwire.diagnosis.core.packets.step_texts import duration
from podwire.emulator.base.commands import suggest
from podwire.emulator.net.addr import join_host_port

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.diagnosis.core.model.attempt import Attempt, Exchange

# A successful attempt whose round trip takes this long counts as degraded.
SLOW_ROUND_TRIP_S: Final = 1.0


def describe(attempt: Attempt, pods: Mapping[str, str]) -> Finding | None:
    """Return what is known of a failure, of loss or of latency; None for a healthy attempt.

    ``pods`` has the names of pods by those of their network namespaces.
    """
    failed = first_failed(attempt.exchanges)
    if failed is not None and failed.purpose == "request" and not failed.steps:
        return _failed_request(attempt, failed)
    symptom = _symptom(attempt, failed, pods)
    if not symptom:
        return None
    return _finding(
        attempt,
        cause=f"The cause is unknown; {symptom}.",
        remedy=f"Run '{suggest('diagnose')}', and '{suggest('trace', '-v')}' for every step.",
    )


def _symptom(attempt: Attempt, failed: Exchange | None, pods: Mapping[str, str]) -> str:
    """Return a clause on the first thing that went wrong, or ""."""
    lookup = attempt.lookup
    if lookup is not None and lookup.error:
        return f"the lookup of {lookup.name} fails ({lookup.error})"
    if failed is not None:
        return last_hop(failed, pods)
    if attempt.losses:
        place = last_seen(without_copies(attempt.losses[0].steps), pods)
        return f"{attempt.lost} of {attempt.sent} probes are lost; {place}"
    slowest_s = max((exchange.round_trip_s or 0.0 for exchange in attempt.exchanges), default=0.0)
    if slowest_s >= SLOW_ROUND_TRIP_S:
        return f"the round trip takes {duration(slowest_s)}"
    return ""


def last_hop(exchange: Exchange, pods: Mapping[str, str]) -> str:
    """Return where a packet ended; the reset or ICMP error that follows is of less interest."""
    end = journey_of(exchange).end
    if end is None or end["event"] != "drop":
        return last_seen(without_copies(exchange.steps), pods)
    return f"the {end['direction']} ends on {heading(end, pods)}: {end['detail']}"


def _failed_request(attempt: Attempt, failed: Exchange) -> Finding:
    """Return the finding for a TLS or HTTP request that failed over a working connection."""
    host, port = attempt.destination.host, failed.port
    target = join_host_port(host, port)
    if failed.tls_reason == "CERTIFICATE_VERIFY_FAILED":
        client = attempt.client.label
        cause = f"{client} does not trust the certificate of {target}: {failed.verify_message}."
        remedy = "Give the client the certificate's authority, or skip the check with --insecure."
    elif failed.tls_reason == "WRONG_VERSION_NUMBER":
        cause = f"Port {port} of {host} does not speak TLS; it replies in plain text, as HTTP does."
        remedy = f"Use http://{target}, or the server's TLS port."
    elif failed.result == "timeout":
        cause = (
            f"{target} accepts connections, but there is {failed.text}: the server hangs, "
            "or the data is lost on the way."
        )
        remedy = (
            "Read the server's log with 'kubectl logs'; if the request is not there, use tcpdump."
        )
    else:
        error = f"HTTP {failed.http_status}" if failed.http_status else failed.text
        cause = f"The network reaches {target}, but the server fails the request ({error})."
        remedy = "Read the server's log with 'kubectl logs'."
    return _finding(attempt, cause=cause, remedy=remedy)


def _finding(attempt: Attempt, *, cause: str, remedy: str) -> Finding:
    target = attempt.destination
    subject = Subject(target.kind or "Address", target.name or target.host, target.namespace)
    return Finding(FindingKind.SYMPTOM, Depth.UNKNOWN, cause, remedy, subject)
