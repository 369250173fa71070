"""Resolves a name with the client's own resolver, and traces a similar DNS query."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.model.attempt import UNANSWERED, Lookup
from podwire.diagnosis.core.model.families import version_of
from podwire.diagnosis.core.probes.choices import LOSS_PROBES, summarize
from podwire.diagnosis.phases.shared import (
    DNS_PORT,
    MAX_BALANCED,
    Phase,
    has_failed,
    joined,
    repeated,
)
from podwire.emulator.net.addr import address_or_none

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from podwire.diagnosis.core.packets.exchanges import Probed
    from podwire.diagnosis.core.probes.choices import Summary
    from podwire.diagnosis.targets import Target
    from podwire.emulator.host.control.node_messages import LookupOutcome

    # Runs the client's resolver with a timeout; None if the client has no resolver.
    Resolve = Callable[[float], Awaitable[LookupOutcome | None]]

LOOKUP_TIMEOUT_S: Final = 30.0
# Repetitions of a lookup whose queries are only sometimes lost, or for each server that can answer.
MAX_LOOKUPS: Final = 12
# Cluster DNS starts after the cluster; the rules for it follow within a second or two.
DNS_START_POLLS: Final = 60
DNS_RULES_POLLS: Final = 8
DNS_POLL_S: Final = 0.25


class Lookups(Phase):
    """The lookup of a target's name."""

    async def look_up(self, target: Target) -> Lookup:
        """Resolve the target's name as the client pod would; a machine uses the API instead."""
        client = self.sender.client
        # Without cluster DNS, the name of a known object is not expected to resolve.
        hosts_only = bool(client.pod and target.addresses) and not await self.targets.has_dns()

        async def resolve(timeout_s: float) -> LookupOutcome | None:
            return await self.sender.source.probe_lookup(
                client.namespace,
                client.pod,
                target.name,
                hosts_only=hosts_only,
                version=self.targets.version,
                ids=await self.sender.marker.mark_lookup(target.name),
                timeout_s=timeout_s,
            )

        outcome = await resolve(self._timeout_s) if client.pod else None
        if outcome is None:
            error = "" if target.addresses else "NXDOMAIN"
            return Lookup(target.name, "api", target.addresses, error=error)
        outcome = await self._wait_for_dns_pods(outcome, resolve)
        outcome = await self._wait_for_dns_rules(outcome, resolve)
        if outcome["source"] == "dns" and outcome["servers"]:
            outcome = await self._trace_queries(outcome, resolve)
        return Lookup(
            name=target.name,
            source=outcome["source"],
            addresses=tuple(outcome["addresses"]),
            aliases=tuple(outcome["aliases"]),
            error=outcome["error"],
            servers=tuple(outcome["servers"]),
            search=tuple(outcome["search"]),
            duration_s=outcome["duration_s"],
            question=outcome["question"].rstrip(".") if outcome["source"] == "dns" else "",
            versions=tuple(outcome["versions"]),
        )

    async def _wait_for_dns_pods(self, outcome: LookupOutcome, resolve: Resolve) -> LookupOutcome:
        """Repeat an unanswered lookup while cluster DNS is still starting."""
        for _ in range(DNS_START_POLLS):
            if outcome["error"] not in UNANSWERED or not await self.targets.is_dns_starting():
                break
            await asyncio.sleep(DNS_POLL_S)
            outcome = await resolve(DNS_POLL_S) or outcome
        return outcome

    async def _wait_for_dns_rules(self, outcome: LookupOutcome, resolve: Resolve) -> LookupOutcome:
        """Repeat a lookup that kube-proxy rejects although the DNS Service has endpoints."""
        if outcome["error"] != "unreachable" or not outcome["servers"]:
            return outcome
        endpoints = await self.targets.endpoints(outcome["servers"][0], DNS_PORT)
        if not endpoints.total:
            return outcome
        for _ in range(DNS_RULES_POLLS):
            await asyncio.sleep(DNS_POLL_S)
            outcome = await resolve(self._timeout_s) or outcome
            if outcome["error"] != "unreachable":
                break
        return outcome

    async def _trace_queries(self, outcome: LookupOutcome, resolve: Resolve) -> LookupOutcome:
        """Record a query like the resolver's, and repeat a lookup that may succeed later."""
        has_timed_out = outcome["error"] == "timeout"
        count = LOSS_PROBES if has_timed_out else 1
        by_server = await self._query(outcome, count, self._timeout_s)
        if _partial_failure(by_server) and any(map(self._may_be_delayed, joined(by_server))):
            by_server = await self._query(outcome, LOSS_PROBES, self._patience_s / 2)
        if summary := _partial_failure(by_server):
            self.log.shares.append(summary.share)
            failures = [probe for probe in summary.probes if probe.exchange.failed]
            self.log.probes += failures[:1]
            return {**outcome, "error": "timeout"}

        queries = joined(by_server)
        if has_timed_out:
            outcome = await self._retry_patiently(outcome, queries, resolve)
        is_answered = outcome["error"] not in UNANSWERED
        if is_answered and all(query.exchange.failed for query in queries):
            # The server is slow, so the traced queries need as much time as the resolver's took.
            timeout_s = self._timeout_s + outcome["duration_s"]
            queries = joined(await self._query(outcome, LOSS_PROBES, timeout_s))

        # With several servers or endpoints, show a query that had the resolver's result.
        alike = [query for query in queries if query.exchange.failed != is_answered]
        self.log.probes += alike[:1]
        replicas = min(len({query.exchange.endpoint for query in alike}), MAX_BALANCED)
        if is_answered and not has_timed_out and replicas > 1:
            return await self._compare_replicas(outcome, resolve, MAX_LOOKUPS * (replicas - 1))
        return outcome

    async def _retry_patiently(
        self, outcome: LookupOutcome, queries: Sequence[Probed], resolve: Resolve
    ) -> LookupOutcome:
        """Repeat a lookup that timed out with a longer timeout, unless it cannot succeed."""
        is_blocked = all(query.exchange.failed and query.has_ended for query in queries)
        if is_blocked and len(outcome["servers"]) == 1:
            return outcome
        is_lossy = not is_blocked and any(query.has_ended for query in queries)
        retries = MAX_LOOKUPS if is_lossy else 1
        for _ in range(retries):
            outcome = await resolve(self.options.timeout_s or LOOKUP_TIMEOUT_S) or outcome
            if outcome["error"] != "timeout":
                break
        return outcome

    async def _compare_replicas(
        self, first: LookupOutcome, resolve: Resolve, count: int
    ) -> LookupOutcome:
        """Repeat a lookup; return one that failed, if any, with the addresses of all."""
        outcomes = [first]
        for _ in range(count):
            outcome = await resolve(self._timeout_s)
            if outcome is None or outcome["error"] in UNANSWERED:
                break
            outcomes.append(outcome)
        failed = [outcome for outcome in outcomes if outcome["error"]]
        self.log.shares.append(len(failed) / len(outcomes))
        addresses = []
        for outcome in outcomes:
            addresses += outcome["addresses"]
        shown = failed[0] if failed else first
        return {**shown, "addresses": list(dict.fromkeys(addresses))}

    async def _query(
        self, outcome: LookupOutcome, count: int, timeout_s: float
    ) -> list[list[Probed]]:
        """Trace at least ``count`` queries like a lookup's, and return those of each server."""
        versions = set(map(version_of, self.sender.client.addresses))
        servers = []
        for address in outcome["servers"]:
            if address_or_none(address) is not None and version_of(address) in versions:
                servers.append((address, DNS_PORT))
        endpoint_counts = {}
        nodes: set[str] = set()
        for server in servers:
            endpoints = await self.targets.endpoints(*server)
            endpoint_counts[server] = endpoints.total
            nodes |= endpoints.nodes
        await self.sender.include(nodes)
        if not servers:
            return []
        send = partial(self.sender.send, "lookup", timeout_s=timeout_s)
        # A resolver that uses TCP depends on the connection, so a SYN represents its queries.
        if not outcome["is_tcp"]:
            send = partial(send, udp=True, question=outcome["question"])
        first = await send(repeated(servers, count))
        if count < LOSS_PROBES and has_failed(first):
            first += await send(repeated(servers, LOSS_PROBES))
        return await self._explore(first, endpoint_counts, send)


def _partial_failure(by_server: Sequence[Sequence[Probed]]) -> Summary | None:
    """Return the best name server's summary if some of its queries fail, but not all.

    It then has a failing replica or path, which the resolver's retry can meet again.
    """
    summaries = [summarize([queries]) for queries in by_server]
    best = min(summaries, key=lambda summary: summary.share, default=None)
    if best is not None and 0 < best.share < 1:
        return best
    return None
