"""Does what a client does to reach a target: look up, connect, transfer and request."""

from __future__ import annotations

import asyncio
import math
from dataclasses import replace
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.diagnosis.core.attempt import UNANSWERED, Attempt, Lookup
from podwire.emulator.diagnosis.core.choices import (
    LOSS_PROBES,
    further_probes,
    is_failure_certain,
    links_of,
    one_sided,
    summarize,
)
from podwire.emulator.diagnosis.core.exchanges import (
    Probed,
    arrival,
    interrupted,
    probed,
    requested,
)
from podwire.emulator.diagnosis.core.families import version_of
from podwire.emulator.diagnosis.core.journey import with_port
from podwire.emulator.diagnosis.core.walked_paths import MAX_MTU_STEPS
from podwire.emulator.diagnosis.targets import DEFAULT_PORTS
from podwire.emulator.net.addr import address_or_none

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping, Sequence

    from podwire.emulator.diagnosis.core.attempt import Destination, Exchange
    from podwire.emulator.diagnosis.core.choices import Summary
    from podwire.emulator.diagnosis.sender import Sender
    from podwire.emulator.diagnosis.targets import Target, Targets
    from podwire.emulator.host.control.node_messages import LookupOutcome, PlannedProbe

    Server = tuple[str, int]

# A probe across two nodes takes about a millisecond; a TCP SYN is sent again after 1 s.
DEFAULT_TIMEOUT_S: Final = 1.0
# For a probe that was not dropped and may only be delayed, and for an HTTP response.
PATIENT_TIMEOUT_S: Final = 10.0
LOOKUP_TIMEOUT_S: Final = 30.0
MAX_ENDPOINTS: Final = 128
# Endpoints of a larger Service are probed directly, unless these probes happen to reach them.
MAX_BALANCED: Final = 16
# The probes of a round, and of all rounds, with which untried choices are sought.
MAX_ROUND: Final = 32
MAX_PROBES: Final = 1536
# The same for connections that the application sees, and those that measure a failure's share.
MAX_CONNECTION_ROUNDS: Final = 32
SHARE_CONNECTIONS: Final = 8
MAX_REQUESTS: Final = 32
# Repetitions of a lookup whose queries are only sometimes lost, or for each server that can answer.
MAX_LOOKUPS: Final = 12
DNS_PORT: Final = 53
DNS_QUESTION: Final = "kubernetes.default.svc.cluster.local"
# Cluster DNS starts after the cluster; the rules for it follow within a second or two.
DNS_START_POLLS: Final = 60
DNS_RULES_POLLS: Final = 8
DNS_POLL_S: Final = 0.25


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
        self.sender, self.targets, self.options = sender, targets, options
        self._timeout_s = options.timeout_s or DEFAULT_TIMEOUT_S
        self._patience_s = options.timeout_s or PATIENT_TIMEOUT_S
        self.probes: list[Probed] = []
        self.notes: list[str] = []
        # The endpoints, next hops and asymmetric paths that the probes have met.
        self._links: set[tuple[str, str]] = set()
        # The share of failures at each stage.
        self._shares = [0.0]

    async def attempt(self, target: Target) -> Attempt:
        """Probe a target; if its lookup fails, the API's addresses are still tried."""
        client, destination = self.sender.client, target.destination
        self.notes += filter(None, [target.note])
        lookup = await self._look_up(target) if target.name else None
        addresses = (lookup.addresses if lookup else ()) or target.addresses
        servers = target.servers or [(each, destination.port) for each in addresses]
        if len(servers) > MAX_ENDPOINTS:
            self.notes.append(f"only {MAX_ENDPOINTS} of {len(servers)} addresses were tried")
        sent, losses = 0, []
        if servers:
            summary = summarize(await self._connect(servers[:MAX_ENDPOINTS], destination))
            self.probes += summary.probes
            self._shares.append(summary.share)
            sent, losses = summary.sent, [each.exchange for each in summary.lost]
            connects = [each.exchange for each in summary.probes]
            if not summary.share and destination.protocol == "tcp" and not losses:
                self.probes += await self._cover(connects, self._both_ways)
            if not summary.share and destination.scheme:
                destination = await self._request(target, connects)
        return Attempt(
            client,
            destination,
            lookup,
            tuple(each.exchange for each in self.probes),
            sent,
            len(losses),
            tuple(losses),
            self.sender.routers,
            self.sender.nics,
            share=max(self._shares),
        )

    async def _explore(
        self,
        first: Sequence[Probed],
        endpoints: Mapping[Server, int],
        send: Callable[[list[Server]], Awaitable[list[Probed]]],
    ) -> list[list[Probed]]:
        """Repeat probes until they have met every choice; return those of each server."""
        found: dict[Server, list[Probed]] = {each: [] for each in endpoints}
        new, count = first, 0
        while new:
            for each in new:
                found[each.exchange.address, each.exchange.port].append(each)
            count += len(new)
            has_passed = not all(each.exchange.failed for each in chain(*found.values()))
            is_decided = not has_passed or any(map(is_failure_certain, found.values()))
            more = [
                server
                for server, own in found.items()
                for _ in range(further_probes(own, endpoints[server], is_decided=is_decided))
            ]
            if more and count >= MAX_PROBES:
                self.notes.append(f"some paths may be untried after {count} probes")
                break
            new = await send(more[:MAX_ROUND]) if more else ()
        return [*found.values()]

    # The lookup

    async def _look_up(self, target: Target) -> Lookup:
        client = self.sender.client
        hosts_only = bool(client.pod and target.addresses) and not await self.targets.has_dns()

        async def resolve(timeout_s: float) -> LookupOutcome | None:
            return await self.sender.source.probe_lookup(
                client.namespace,
                client.pod,
                target.name,
                hosts_only=hosts_only,
                version=self.targets.version,
                timeout_s=timeout_s,
            )

        found = await resolve(self._timeout_s) if client.pod else None
        if found is None:
            error = "" if target.addresses else "NXDOMAIN"
            return Lookup(target.name, "api", target.addresses, error=error)
        for _ in range(DNS_START_POLLS):
            if found["error"] not in UNANSWERED or not await self.targets.is_dns_starting():
                break
            await asyncio.sleep(DNS_POLL_S)
            found = await resolve(DNS_POLL_S) or found
        is_rejected = found["error"] == "unreachable" and found["servers"]
        if is_rejected and (await self.targets.endpoints(found["servers"][0], DNS_PORT)).total:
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
            versions=tuple(found.get("versions", ())),
        )

    async def _trace_queries(
        self, found: LookupOutcome, resolve: Callable[[float], Awaitable[LookupOutcome | None]]
    ) -> LookupOutcome:
        """Record a query like the resolver's, and repeat a lookup that may succeed later."""
        is_silent = found["error"] == "timeout"
        by_server = await self._query(found, LOSS_PROBES if is_silent else 1, self._timeout_s)
        if _partial_failure(by_server) and any(map(self._may_be_delayed, chain(*by_server))):
            by_server = await self._query(found, LOSS_PROBES, self._patience_s / 2)
        if summary := _partial_failure(by_server):
            self._shares.append(summary.share)
            self.probes += [each for each in summary.probes if each.exchange.failed][:1]
            return {**found, "error": "timeout"}
        queries = [*chain(*by_server)]
        is_blocked = all(q.exchange.failed and q.has_ended for q in queries)
        if is_silent and not (is_blocked and len(found["servers"]) == 1):
            is_lossy = any(each.has_ended for each in queries)
            for _ in range(MAX_LOOKUPS if is_lossy and not is_blocked else 1):
                found = await resolve(self.options.timeout_s or LOOKUP_TIMEOUT_S) or found
                if found["error"] != "timeout":
                    break
        is_answered = found["error"] not in UNANSWERED
        if is_answered and all(each.exchange.failed for each in queries):
            by_server = await self._query(found, LOSS_PROBES, self._timeout_s + found["duration_s"])
            queries = [*chain(*by_server)]
        # With several servers or endpoints, show a query that had the resolver's result.
        alike = [each for each in queries if each.exchange.failed != is_answered]
        self.probes += alike[:1]
        answering = min(len({each.exchange.endpoint for each in alike}), MAX_BALANCED)
        if is_answered and not is_silent and answering > 1:
            return await self._compare(found, resolve, MAX_LOOKUPS * (answering - 1))
        return found

    async def _compare(
        self,
        first: LookupOutcome,
        resolve: Callable[[float], Awaitable[LookupOutcome | None]],
        count: int,
    ) -> LookupOutcome:
        """Repeat a lookup; return one that failed, if any, with the addresses of all."""
        outcomes = [first]
        for _ in range(count):
            found = await resolve(self._timeout_s)
            if found is None or found["error"] in UNANSWERED:
                break
            outcomes.append(found)
        failed = [each for each in outcomes if each["error"]]
        self._shares.append(len(failed) / len(outcomes))
        addresses = dict.fromkeys(ip for each in outcomes for ip in each["addresses"])
        return {**(failed or outcomes)[0], "addresses": [*addresses]}

    async def _query(
        self, found: LookupOutcome, count: int, timeout_s: float
    ) -> list[list[Probed]]:
        versions = {*map(version_of, self.sender.client.addresses)}
        usable = (each for each in found["servers"] if address_or_none(each) is not None)
        servers = [(each, DNS_PORT) for each in usable if version_of(each) in versions]
        behind = {each: await self.targets.endpoints(*each) for each in servers}
        await self.sender.include(name for each in behind.values() for name in each.nodes)
        send = partial(
            self.sender.send, "lookup", timeout_s=timeout_s, udp=True, question=found["question"]
        )
        first = await send(servers * math.ceil(count / len(servers))) if servers else []
        if count < LOSS_PROBES and _has_failed(first):
            first += await send(servers * math.ceil(LOSS_PROBES / len(servers)))
        return await self._explore(first, {at: each.total for at, each in behind.items()}, send)

    # Connections

    async def _connect(self, servers: Sequence[Server], wanted: Destination) -> list[list[Probed]]:
        """Probe each server, with all of its endpoints and the paths to them."""
        client, udp = self.sender.client, wanted.protocol == "udp"
        behind = await asyncio.gather(*(self.targets.endpoints(*each) for each in servers))
        await self.sender.include(chain((ip for ip, _ in servers), *(b.nodes for b in behind)))
        total = max(len(servers), *(each.total for each in behind))
        send = partial(
            self.sender.send,
            "connect",
            timeout_s=self._timeout_s,
            udp=udp,
            # A name server responds only to a query, and only a response tests the way back.
            question=DNS_QUESTION if udp and wanted.port == DNS_PORT else "",
        )
        many = [*servers] * math.ceil(LOSS_PROBES / len(servers))
        # Repeated SYNs never reach the application, but datagrams do.
        first = many if wanted.protocol == "tcp" else servers
        probes = await send(first, are_alike=total == 1)
        if self._timeout_s < self._patience_s and any(map(self._may_be_delayed, probes)):
            send = partial(send, timeout_s=self._patience_s)
            probes = await send(first, are_alike=total == 1)
        if wanted.protocol != "tcp" and any(map(self._may_be_lossy, probes)):
            probes += await send(many)
        sought: dict[Server, int] = {}
        direct: list[Server] = []
        for server, each in zip(servers, behind, strict=True):
            sought[server] = 1 if each.has_affinity else min(each.total, MAX_ENDPOINTS)
            if client.pod and each.servers and (each.has_affinity or each.total > MAX_BALANCED):
                sought[server] = 1
                direct += each.servers[:MAX_ENDPOINTS]
        found = await self._explore(probes, sought, send)
        tried = {each.exchange.endpoint for own in found for each in own}
        is_balanced = bool(tried - {ip for ip, _ in servers})
        # Session affinity ends, and the next endpoint can be any.
        if is_balanced and (direct := [each for each in direct if each[0] not in tried]):
            probes = [*chain(*found), *await send(direct)]
            found = await self._explore(probes, sought | dict.fromkeys(direct, 1), send)
        if is_balanced and (count := len(tried) + len(direct)) < total:
            why = (
                f"trace tries at most {MAX_ENDPOINTS}"
                if total > MAX_ENDPOINTS
                else "this client's probes were sent to no other"
            )
            self.notes.append(f"{count} of {total} endpoints were tried: {why}")
        # After a random loss, each further connection could fail by bad luck.
        if not _has_failed(probes := [*chain(*found)]):
            self._links = {*links_of(probes), *one_sided(probes)}
        return found

    def _may_be_delayed(self, probe: Probed) -> bool:
        steps = probe.exchange.steps
        is_held = self.options.has_delay or any(step["event"] == "queue" for step in steps)
        return is_held and probe.exchange.result == "timeout" and not probe.has_ended

    def _may_be_lossy(self, probe: Probed) -> bool:
        is_lost = probe.exchange.result == "timeout" and probe.has_ended
        is_queued = any(step["event"] == "queue" for step in probe.exchange.steps)
        return is_lost or is_queued or self.options.has_loss

    async def _cover(
        self, connects: Sequence[Exchange], use: Callable[[Exchange], Awaitable[list[Probed]]]
    ) -> list[Probed]:
        """Use connections until one fails, or they have met the same endpoints and next hops."""
        untried, batch = {*self._links}, connects
        found: list[list[Probed]] = []
        for _ in range(MAX_CONNECTION_ROUNDS):
            found += await asyncio.gather(*map(use, batch))
            untried -= {*links_of(chain(*found)), *(e for own in found for e in one_sided(own[:1]))}
            # A probe without steps shows no choice.
            is_seen = any(each.exchange.steps or each.handshake for each in chain(*found))
            if not untried or not is_seen or any(map(_has_failed, found)):
                break
            batch = [e for e in connects if (e.address, e.endpoint) in untried] or connects
        if any(map(_has_failed, found)) and len(self._links) > 1:
            sample = [*connects] * math.ceil(SHARE_CONNECTIONS / len(connects))
            found += await asyncio.gather(*map(use, sample))
        failing = [*filter(_has_failed, found)]
        self._shares.append(len(failing) / len(found))
        by_endpoint = {own[0].exchange.endpoint: own for own in (*found[::-1], *failing) if own}
        return [each for own in by_endpoint.values() for each in own]

    # Full-size packets

    async def _both_ways(self, connect: Exchange) -> list[Probed]:
        """Test both directions of a connection to an endpoint."""
        sender = self.sender
        timeout_s = self._timeout_s + 3 * (connect.round_trip_s or 0.0)
        address, port = connect.address, connect.port
        if sender.client.pod and sum(at == address for at, _ in self._links) > 1:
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
        mtu, too_big = 0, []
        for _ in range(MAX_MTU_STEPS):
            send = partial(self.sender.nodes[node].probe_full_size, plan, mtu, timeout_s)
            outcome, (steps,) = await self.sender.record([plan], timeout_s, send)
            if outcome is None:
                return interrupted(plan, steps)
            limits = [step for step in steps if step["mtu"]]
            too_big += limits
            if outcome["ok"] and limits and arrival(steps) is None:
                mtu = min(step["mtu"] for step in limits)
            elif not outcome["ok"] and not limits and timeout_s < self._patience_s / 2:
                # A busy host or a random loss must not pass for a black hole.
                timeout_s = self._patience_s / 2
            else:
                break
        assert outcome is not None
        self.notes += (
            f"{s['node']} forwards at most {s['mtu']} bytes; its ICMP error makes TCP send less"
            for s in too_big
            if outcome["ok"] and s["node"] in self.sender.routers
        )
        return probed("full-size", plan, outcome, steps)

    # HTTP

    async def _request(self, target: Target, connects: Sequence[Exchange]) -> Destination:
        """Request each URL; return the first that fails, otherwise the first one."""
        urls = target.requests or (target.destination,)
        if len(urls) > MAX_REQUESTS:
            self.notes.append(f"only {MAX_REQUESTS} of {len(urls)} paths were requested")
        found = await self._cover(connects, partial(self._get, urls[0]))
        url, answer = urls[0], next((each for each in found if each.exchange.failed), found[0])
        for other in urls[1:MAX_REQUESTS]:
            if answer.exchange.failed:
                break
            (result,) = await self._get(other, replace(connects[0], port=other.port))
            if result.exchange.failed:
                url, answer = other, result
                self._shares.append(1)
        self.probes.append(answer)
        return url

    async def _get(self, url: Destination, connect: Exchange) -> list[Probed]:
        sender = self.sender
        host = with_port(url.host, url.port).removesuffix(f":{DEFAULT_PORTS[url.scheme]}")
        sent = ("User-Agent", "podwire-trace"), ("Accept", "*/*"), *url.headers
        headers = {each[0].lower(): each for each in sent}
        lines = f"GET {url.path} HTTP/1.1", f"Host: {host}", *map(": ".join, headers.values())
        opening = await sender.plan(connect.address, connect.port, udp=False)
        # It matches the client's first segment with data, and all that the server sends in return.
        data: PlannedProbe = {**opening, "number": opening["number"] + 2, "ident": 1}
        request = partial(
            sender.source.probe_request,
            opening,
            "\r\n".join((*lines, "Connection: close", "", "")).encode(),
            server_name=url.host if url.scheme == "https" else "",
            insecure=self.options.insecure,
            timeout_s=self._patience_s,
        )
        outcome, steps = await sender.record([opening, data], self._patience_s, request)
        return [requested(opening, outcome, *steps)]


def _partial_failure(by_server: Sequence[Sequence[Probed]]) -> Summary | None:
    """Return the best name server if it has a failing replica or path, which a retry can meet."""
    best = min((summarize([own]) for own in by_server), key=lambda each: each.share, default=None)
    return best if best and 0 < best.share < 1 else None


def _has_failed(probes: Sequence[Probed]) -> bool:
    return any(each.exchange.failed for each in probes)
