"""Builds the short path of an attempt: the few lines that ``podwire trace`` prints by default.

An attempt can have hundreds of exchanges.  The short path shows the lookup, the packets of one
exchange (see ``stages``), the decision of a Gateway, and the failure of a request that the
network delivered.  If a proxy fails to reach its backend, the path continues with the proxy's
own attempt.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.model.attempt import first_failed
from podwire.diagnosis.core.output.loops import with_folded_loops
from podwire.diagnosis.core.output.stages import NOTABLE_DELAY_S, stages_of
from podwire.diagnosis.core.packets.journey import journey_of
from podwire.diagnosis.core.packets.step_texts import duration
from podwire.emulator.base.text.phrases import abridged

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.diagnosis.core.model.attempt import Attempt, Client, Exchange, Lookup
    from podwire.diagnosis.core.output.stages import Stage
    from podwire.emulator.host.control.node_messages import Step

_MAX_ADDRESSES_SHOWN: Final = 3


def shown_exchange(attempt: Attempt, explained: Exchange | None = None) -> Exchange | None:
    """Return the exchange that the path and the result of an attempt are about.

    That is the ``explained`` one, which the cause describes.  Without it, it is the lost query of a
    failed lookup, the first probe that failed, or the first probe.
    """
    if explained is not None and explained in attempt.exchanges:
        return explained
    lost_query = first_failed(attempt.made_for("lookup"))
    if attempt.lookup and attempt.lookup.error and lost_query is not None:
        return lost_query
    probes = [exchange for exchange in attempt.exchanges if exchange.purpose != "lookup"]
    return first_failed(probes) or next(iter(probes), None)


def short_path(
    attempt: Attempt, pods: Mapping[str, str], explained: Exchange | None = None
) -> list[Stage]:
    """Return the stages of the lookup and of the ``shown_exchange``.

    ``pods`` has the names of pods by their network namespaces.
    """
    stages: list[Stage] = []
    if attempt.lookup is not None:
        stages.append(_lookup_stage(attempt.client, attempt.lookup, attempt.made_for("lookup")))
    shown = shown_exchange(attempt, explained)
    if shown is None:
        return stages
    if shown.purpose == "lookup":
        return stages + _packet_stages(shown, attempt, pods)
    has_own_path = shown.purpose == "connect" or journey_of(shown).end is not None
    if has_own_path and attempt.backend is None:
        return stages + _packet_stages(shown, attempt, pods) + _gateway_stages(attempt)
    # The network delivered the packets, so a connection shows the path to the server.
    stages += _packet_stages(_connection_like(shown, attempt), attempt, pods) + _gateway_stages(
        attempt
    )
    if onward := attempt.next_tier():
        passing = _stage_at(onward.client, "proxy", _onward_text(onward))
        return [*stages, passing, *short_path(onward, pods, explained)]
    is_rejected_by_gateway = attempt.decision and attempt.decision.reason
    if not is_rejected_by_gateway:
        stages.append(
            _stage_at(attempt.client, shown.purpose, shown.text, shown.steps, failed=shown.failed)
        )
    return stages


def _onward_text(onward: Attempt) -> str:
    """Describe what a proxy or another server does for the request."""
    target = onward.destination
    if not onward.is_observed:
        return f"passes it to Service {target.name}"
    if onward.lookup:
        return f"looks up {target.label} for the request"
    owner = f" of {target.kind} {target.name}" if target.kind else ""
    return f"connects to {target.label}{owner} for the request"


def _packet_stages(exchange: Exchange, attempt: Attempt, pods: Mapping[str, str]) -> list[Stage]:
    return with_folded_loops(stages_of(exchange, attempt, pods))


def _connection_like(shown: Exchange, attempt: Attempt) -> Exchange:
    """Return the connection to the endpoint that an exchange reached, otherwise the first one."""
    connects = attempt.made_for("connect") or (shown,)
    for connect in connects:
        if connect.receiver == shown.receiver:
            return connect
    return connects[0]


def _gateway_stages(attempt: Attempt) -> list[Stage]:
    """Return the listener, rule and backend that a Gateway chose, if the target is one."""
    if attempt.decision is None or attempt.proxy is None:
        return []
    stages = [_stage_at(attempt.proxy, kind, summary) for kind, summary in attempt.decision.stages]
    stages[-1]["dropped"] = attempt.decision.reason is not None
    return stages


def _lookup_stage(client: Client, lookup: Lookup, queries: Sequence[Exchange]) -> Stage:
    steps: list[Step] = []
    for query in queries:
        steps += query.steps
    return _stage_at(client, "lookup", _lookup_text(lookup), steps, failed=bool(lookup.error))


def _lookup_text(lookup: Lookup) -> str:
    """Describe the result of a lookup, and where it came from."""
    source = _source_text(lookup)
    if lookup.error:
        if lookup.replica:
            source = f"{lookup.question}, {source}"
        return f"{lookup.name} does not resolve: {lookup.error} ({source})"
    if lookup.duration_s >= NOTABLE_DELAY_S:
        source += f", {duration(lookup.duration_s)}"
    # The name as it was given, with its search domain, and at the end of its CNAME records.
    names = dict.fromkeys((lookup.name, lookup.question or lookup.name, *lookup.aliases[-1:]))
    addresses = abridged(lookup.addresses, _MAX_ADDRESSES_SHOWN)
    return f"{' → '.join(names)} is {addresses} ({source})"


def _source_text(lookup: Lookup) -> str:
    """Name what answered a lookup, with the DNS pod and its plugin if they are known."""
    if lookup.source == "hosts":
        text = "/etc/hosts"
    elif lookup.source == "api":
        text = "according to the API server"
    else:
        text = f"DNS server {', '.join(lookup.servers)}"
    if lookup.replica:
        text += f", {lookup.replica}, {lookup.by}"
    return text


def _stage_at(
    client: Client, kind: str, summary: str, steps: Sequence[Step] = (), *, failed: bool = False
) -> Stage:
    """Return a stage that happens in a client or a proxy, and not to a particular packet."""
    return {
        "kind": kind,
        "summary": summary,
        "direction": "request",
        "node": client.node,
        "pod": client.pod,
        "machines": [client.node],
        "rule": None,
        "route": None,
        "in_device": "",
        "next_hops": [],
        "before": None,
        "after": None,
        "outer": None,
        "dropped": failed,
        "delay_s": 0.0,
        "steps": list(steps),
    }
