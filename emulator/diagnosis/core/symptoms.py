"""Describes a failed or degraded attempt whose cause no layer knows."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.commands import suggest
from podwire.emulator.cluster.client.trace_text import heading, last_seen
from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind, Subject
from podwire.emulator.diagnosis.core.journey import journey_of
from podwire.emulator.diagnosis.core.path import duration
from podwire.emulator.net.addr import join_host_port

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.diagnosis.core.attempt import Attempt, Exchange

SLOW_ROUND_TRIP_S: Final = 1.0


def describe(attempt: Attempt, pods: Mapping[str, str]) -> Finding | None:
    """Return what is known of a failure, of loss or of latency; None for a healthy attempt."""
    failed = next((each for each in attempt.exchanges if each.failed), None)
    slowest = max((each.round_trip_s or 0.0 for each in attempt.exchanges), default=0.0)
    lookup = attempt.lookup
    if failed is not None and failed.purpose == "request" and not failed.steps:
        return _finding(attempt, *_of_request(attempt, failed))
    if lookup is not None and lookup.error:
        symptom = f"the lookup of {lookup.name} fails ({lookup.error})"
    elif failed is not None:
        symptom = last_hop(failed, pods)
    elif attempt.losses:
        seen = last_seen(attempt.losses[0].steps, pods)
        symptom = f"{attempt.lost} of {attempt.sent} probes are lost; {seen}"
    elif slowest >= SLOW_ROUND_TRIP_S:
        symptom = f"the round trip takes {duration(slowest)}"
    else:
        return None
    remedy = f"Run '{suggest('diagnose')}', and '{suggest('trace', '-v')}' for every step."
    return _finding(attempt, f"The cause is unknown; {symptom}.", remedy)


def last_hop(exchange: Exchange, pods: Mapping[str, str]) -> str:
    """Return where a packet ended; the reset or ICMP error that follows is of less interest."""
    end = journey_of(exchange).end
    if end is None or end["event"] != "drop":
        return last_seen(exchange.steps, pods)
    return f"the {end['direction']} ends on {heading(end, pods)}: {end['detail']}"


def _of_request(attempt: Attempt, failed: Exchange) -> tuple[str, str]:
    host, port = attempt.destination.host, failed.port
    target = join_host_port(host, port)
    if failed.tls_reason == "CERTIFICATE_VERIFY_FAILED":
        reason = failed.verify_message
        return (
            f"{attempt.client.label} does not trust the certificate of {target}: {reason}.",
            "Give the client the certificate's authority, or skip the check with --insecure.",
        )
    if failed.tls_reason == "WRONG_VERSION_NUMBER":
        return (
            f"Port {port} of {host} does not speak TLS; it replies in plain text, as HTTP does.",
            f"Use http://{target}, or the server's TLS port.",
        )
    if failed.result == "timeout":
        return (
            f"{target} accepts connections, but there is {failed.text}: the server hangs, "
            "or the data is lost on the way.",
            "Read the server's log with 'kubectl logs'; if the request is not there, use tcpdump.",
        )
    what = f"HTTP {failed.http_status}" if failed.http_status else failed.text
    return (
        f"The network reaches {target}, but the server fails the request ({what}).",
        "Read the server's log with 'kubectl logs'.",
    )


def _finding(attempt: Attempt, cause: str, remedy: str) -> Finding:
    target = attempt.destination
    subject = Subject(target.kind or "Address", target.name or target.host, target.namespace)
    return Finding(FindingKind.SYMPTOM, Depth.UNKNOWN, cause, remedy, subject)
