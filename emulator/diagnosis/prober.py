"""Does what a client does to reach a target: look up, connect, transfer and request."""

from __future__ import annotations

import asyncio
import math
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple, cast

from podwire.emulator.diagnosis.core import earlier_releases
from podwire.emulator.diagnosis.core.attempt import Attempt, Lookup
from podwire.emulator.diagnosis.core.exchanges import Probed, arrival, probed, summarize
from podwire.emulator.diagnosis.core.families import version_of
from podwire.emulator.diagnosis.targets import DEFAULT_PORTS
from podwire.emulator.net.addr import address_or_none, join_host_port

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from podwire.emulator.diagnosis.core.attempt import Destination, Exchange, Result
    from podwire.emulator.diagnosis.core.exchanges import Summary
    from podwire.emulator.diagnosis.sender import Sender
    from podwire.emulator.diagnosis.targets import Target, Targets
    from podwire.emulator.host.control.node_messages import (
        LookupOutcome,
        PlannedProbe,
        ProbeOutcome,
    )

# A probe across two nodes takes about a millisecond; a TCP SYN is sent again after 1 s.
DEFAULT_TIMEOUT_S: Final = 1.0
# For a probe that was not dropped and may only be delayed, and for an HTTP response.
PATIENT_TIMEOUT_S: Final = 10.0
LOOKUP_TIMEOUT_S: Final = 30.0
# With 30 % loss in one direction, all of them pass in less than one trace of a thousand.
LOSS_PROBES: Final = 20
MAX_ENDPOINTS: Final = 16
MAX_REQUESTS: Final = 32
# Repetitions of a lookup whose queries are only sometimes lost.
MAX_LOOKUPS: Final = 12
# Links with ever smaller MTUs that one path can have.
MAX_MTU_STEPS: Final = 4
DNS_PORT: Final = 53
DNS_QUESTION: Final = "kubernetes.default.svc.cluster.local"
# Cluster DNS starts after the cluster; the rules for it follow within a second or two.
DNS_START_POLLS: Final = 60
DNS_RULES_POLLS: Final = 8
DNS_POLL_S: Final = 0.25
_UNANSWERED: Final = ("timeout", "unreachable")


class Options(NamedTuple):
    """How to probe; without ``timeout_s``, delayed packets get more time."""

    timeout_s: float | None = None
    insecure: bool = False
    # Whether a fault or a link delays or loses some packets; either only makes probing longer.
    has_delay: bool = False
    has_loss: bool = False


class Prober:
    """Makes one ``Attempt``; ``probes`` has its packets, and ``notes`` what was not tried."""

    def __init__(self, sender: Sender, targets: Targets, options: Options) -> None:
        self._sender, self._targets, self._options = sender, targets, options
        self._timeout_s = options.timeout_s or DEFAULT_TIMEOUT_S
        self._patience_s = options.timeout_s or PATIENT_TIMEOUT_S
        self.probes: list[Probed] = []
        self.notes: list[str] = []
        self._mtus: dict[tuple[str, int], None] = {}

    async def attempt(self, target: Target) -> Attempt:
        """Probe a target; if its lookup fails, the API's addresses are still tried."""
        client, destination = self._sender.client, target.destination
        lookup = await self._look_up(target) if target.name else None
        addresses = (lookup.addresses if lookup else ()) or target.addresses
        if len(addresses) > MAX_ENDPOINTS:
            self.notes.append(f"only {MAX_ENDPOINTS} of {len(addresses)} addresses were tried")
        sent, losses = 0, []
        if addresses:
            summary = await self._connect(addresses[:MAX_ENDPOINTS], destination)
            self.probes += summary.probes
            sent, losses = summary.sent, [each.exchange for each in summary.lost]
            is_open = not any(each.exchange.failed for each in summary.probes)
            if is_open and destination.protocol == "tcp" and not losses:
                await self._full_size(summary.probes)
            if is_open and destination.scheme:
                destination = await self._request(target, summary.probes)
        exchanges = tuple(each.exchange for each in self.probes)
        return Attempt(
            client,
            destination,
            lookup,
            exchanges,
            sent,
            len(losses),
            tuple(losses),
            self._sender.routers,
            tuple(self._mtus),
            self._sender.nics,
        )

    # The lookup

    async def _look_up(self, target: Target) -> Lookup:
        client = self._sender.client
        hosts_only = bool(client.pod and target.addresses) and not await self._targets.has_dns()

        async def resolve(timeout_s: float) -> LookupOutcome | None:
            return await self._sender.source.probe_lookup(
                client.namespace,
                client.pod,
                target.name,
                hosts_only=hosts_only,
                version=self._targets.version,
                timeout_s=timeout_s,
            )

        found = await resolve(self._timeout_s) if client.pod else None
        if found is None:
            error = "" if target.addresses else "NXDOMAIN"
            return Lookup(target.name, "api", target.addresses, error=error)
        for _ in range(DNS_START_POLLS):
            if found["error"] not in _UNANSWERED or not await self._targets.is_dns_starting():
                break
            await asyncio.sleep(DNS_POLL_S)
            found = await resolve(DNS_POLL_S) or found
        if found["error"] == "unreachable" and await self._has_endpoints(found["servers"]):
            for _ in range(DNS_RULES_POLLS):
                await asyncio.sleep(DNS_POLL_S)
                found = await resolve(self._timeout_s) or found
                if found["error"] != "unreachable":
                    break
        if found["source"] == "dns" and found["servers"]:
            found = await self._trace_queries(found, resolve)
        return Lookup(
            target.name,
            found["source"],
            tuple(found["addresses"]),
            tuple(found["aliases"]),
            found["error"],
            tuple(found["servers"]),
            tuple(found["search"]),
            found["duration_s"],
            found["question"].rstrip(".") if found["source"] == "dns" else "",
        )

    async def _trace_queries(
        self, found: LookupOutcome, resolve: Callable[[float], Awaitable[LookupOutcome | None]]
    ) -> LookupOutcome:
        """Record a query like the resolver's, and repeat a lookup that may succeed later."""
        is_silent = found["error"] == "timeout"
        queries = await self._query(found, LOSS_PROBES if is_silent else 1, self._timeout_s)
        is_blocked = all(q.exchange.failed and q.has_ended for q in queries)
        if is_silent and not (is_blocked and len(found["servers"]) == 1):
            is_lossy = any(each.has_ended for each in queries)
            for _ in range(MAX_LOOKUPS if is_lossy and not is_blocked else 1):
                found = await resolve(self._options.timeout_s or LOOKUP_TIMEOUT_S) or found
                if found["error"] != "timeout":
                    break
        is_answered = found["error"] not in _UNANSWERED
        if is_answered and all(each.exchange.failed for each in queries):
            queries = await self._query(found, LOSS_PROBES, self._timeout_s + found["duration_s"])
        # With several servers or endpoints, show a query that had the resolver's result.
        alike = [each for each in queries if each.exchange.failed != is_answered]
        self.probes += alike[:1]
        return found

    async def _has_endpoints(self, servers: Sequence[str]) -> bool:
        return bool(servers) and (await self._targets.endpoints(servers[0], DNS_PORT)).total > 0

    async def _query(self, found: LookupOutcome, count: int, timeout_s: float) -> list[Probed]:
        versions = {*map(version_of, self._sender.client.addresses)}
        usable = (each for each in found["servers"] if address_or_none(each) is not None)
        servers = [each for each in usable if version_of(each) in versions]
        if not servers:
            return []
        await self._sender.include((await self._targets.endpoints(servers[0], DNS_PORT)).nodes)
        addresses = (servers * count)[:count]
        return await self._sender.send(
            "lookup", addresses, DNS_PORT, timeout_s, udp=True, question=found["question"]
        )

    # Connections

    async def _connect(self, addresses: Sequence[str], wanted: Destination) -> Summary:
        """Probe each address, until each of its endpoints has been chosen."""
        behind = await asyncio.gather(*(self._targets.endpoints(a, wanted.port) for a in addresses))
        await self._sender.include([*addresses, *(name for b in behind for name in b.nodes)])
        total = max(len(addresses), *(each.total for each in behind))
        # Repeated SYNs never reach the application, but datagrams do.
        count = LOSS_PROBES if wanted.protocol == "tcp" else len(addresses)
        timeout_s, udp = self._timeout_s, wanted.protocol == "udp"
        # A name server responds only to a query, and only a response tests the way back.
        question = DNS_QUESTION if udp and wanted.port == DNS_PORT else ""

        async def send(count: int) -> list[Probed]:
            each = [*addresses] * math.ceil(count / len(addresses))
            return await self._sender.send(
                "connect",
                each,
                wanted.port,
                timeout_s,
                udp=udp,
                question=question,
                are_alike=total == 1,
            )

        probes = await send(count)
        if timeout_s < self._patience_s and any(map(self._may_be_delayed, probes)):
            timeout_s = self._patience_s
            probes = await send(count)
        if wanted.protocol != "tcp" and any(map(self._may_be_lossy, probes)):
            probes += await send(LOSS_PROBES)
        summary = summarize(probes)
        is_balanced = any(each.exchange.endpoint != each.exchange.address for each in probes)
        silent = [each for each in summary.probes if each.exchange.result == "timeout"]
        is_partial = 0 < len(silent) < len(summary.probes)
        if (is_balanced and len(summary.probes) < total) or is_partial:
            # A random choice among n misses one of them with the probability n / e^(count / n).
            limit = min(total, MAX_ENDPOINTS)
            summary = summarize(probes + await send(math.ceil(limit * (math.log(limit) + 10))))
        if is_balanced and len(summary.probes) < total:
            why = (
                f"trace sends enough probes for {MAX_ENDPOINTS}"
                if total > MAX_ENDPOINTS
                else "this client's probes were sent to no other"
            )
            self.notes.append(f"{len(summary.probes)} of {total} endpoints were tried: {why}")
        return summary

    def _may_be_delayed(self, probe: Probed) -> bool:
        steps = probe.exchange.steps
        is_held = self._options.has_delay or any(step["event"] == "queue" for step in steps)
        return is_held and probe.exchange.result == "timeout" and not probe.has_ended

    def _may_be_lossy(self, probe: Probed) -> bool:
        is_lost = probe.exchange.result == "timeout" and probe.has_ended
        is_queued = any(step["event"] == "queue" for step in probe.exchange.steps)
        return is_lost or is_queued or self._options.has_loss

    # Full-size packets

    async def _full_size(self, connects: Sequence[Probed]) -> None:
        """Test both directions of the path to each endpoint."""
        is_direct = len(connects) > 1 and bool(self._sender.client.pod)
        for found in await asyncio.gather(
            *(self._both_ways(each.exchange, is_direct) for each in connects[:MAX_ENDPOINTS])
        ):
            self.probes += found

    async def _both_ways(self, connect: Exchange, is_direct: bool) -> list[Probed]:
        sender = self._sender
        timeout_s = self._timeout_s + 3 * (connect.round_trip_s or 0.0)
        address, port = connect.address, connect.port
        if is_direct:
            address, port = connect.endpoint, connect.endpoint_port
        opening = await sender.plan(address, port, udp=False)
        plans = await sender.source.probe_hold(opening, timeout_s)
        found: list[Probed] = []
        try:
            node = sender.client.node
            for plan in plans:
                result = await self._one_way(node, plan, timeout_s)
                if result is None:
                    break
                found.append(result)
                arrived = arrival(result.exchange.steps)
                if result.exchange.failed or arrived is None:
                    break
                node = arrived["node"]
        finally:
            await sender.source.probe_release(opening)
        # Both directions belong to the endpoint of the connection.
        ends = found[0].exchange if found else connect
        return [
            each._replace(
                exchange=replace(
                    each.exchange,
                    address=connect.address,
                    port=connect.port,
                    endpoint=ends.endpoint,
                    endpoint_port=ends.endpoint_port,
                )
            )
            for each in found
        ]

    async def _one_way(self, node: str, plan: PlannedProbe, timeout_s: float) -> Probed | None:
        """Send a full-size segment, and smaller ones as path MTU discovery would."""
        mtu, result = 0, None
        for _ in range(MAX_MTU_STEPS):

            async def send(mtu: int = mtu, timeout_s: float = timeout_s) -> ProbeOutcome | None:
                return await self._sender.nodes[node].probe_full_size(plan, mtu, timeout_s)

            outcome, (steps,) = await self._sender.record([plan], timeout_s, send)
            if outcome is None:
                return None
            result = probed("full-size", plan, outcome, steps)
            limits = [step["mtu"] for step in steps if step["mtu"]]
            at_routers = (s for s in steps if s["mtu"] and s["node"] in self._sender.routers)
            self._mtus |= dict.fromkeys((step["node"], step["mtu"]) for step in at_routers)
            if outcome["ok"] and limits and arrival(steps) is None:
                mtu = min(limits)
            elif not outcome["ok"] and not limits and timeout_s < self._patience_s / 2:
                # A busy host or a random loss must not pass for a black hole.
                timeout_s = self._patience_s / 2
            else:
                break
        return result

    # HTTP

    async def _request(self, target: Target, connects: Sequence[Probed]) -> Destination:
        """Request each URL; return the first that fails, otherwise the first one."""
        urls = target.requests or (target.destination,)
        if len(urls) > MAX_REQUESTS:
            self.notes.append(f"only {MAX_REQUESTS} of {len(urls)} paths were requested")
        requests = [(url, connects[0]) for url in urls]
        if len(connects) > 1:
            # The Service chooses the endpoint of each request.
            requests += [(urls[0], each) for each in connects] * 4
        answers = []
        for url, connect in requests[:MAX_REQUESTS]:
            answers.append((url, await self._get(url, connect, is_alone=len(connects) == 1)))
            if answers[-1][1].exchange.failed:
                break
        url, answer = answers[-1] if answers[-1][1].exchange.failed else answers[0]
        self.probes.append(answer)
        return url

    async def _get(self, url: Destination, connect: Probed, *, is_alone: bool) -> Probed:
        host = join_host_port(url.host, url.port).removesuffix(f":{DEFAULT_PORTS[url.scheme]}")
        lines = f"GET {url.path} HTTP/1.1", f"Host: {host}", "User-Agent: podwire-trace"
        outcome = await self._sender.source.probe_request(
            self._sender.client.ip,
            connect.exchange.address,
            url.port,
            "\r\n".join((*lines, "Accept: */*", "Connection: close", "", "")).encode(),
            server_name=url.host if url.scheme == "https" else "",
            insecure=self._options.insecure,
            timeout_s=self._patience_s,
        )
        tls_reason, verify_message = earlier_releases.tls_failure(outcome)
        exchange = replace(
            connect.exchange,
            tls_reason=tls_reason,
            verify_message=verify_message,
            purpose="request",
            result=cast("Result", outcome["result"]),
            text=outcome["text"],
            steps=(),
            endpoint=connect.exchange.endpoint if is_alone else "",
            round_trip_s=None,
            http_status=outcome["status"],
        )
        return Probed(connect.probe, exchange, answered=outcome["result"] != "timeout")
