"""Does what a client does to reach a target: look up, connect, transfer and request.

One probe is not enough, because a packet meets random *choices*: a Service picks an endpoint, and a
router hashes the flow to one of several next hops.  A fault behind one of them fails only some
connections.  So each phase repeats its probes until they have met every choice
(``core/choices.py`` decides when that is), and measures the *share* that fails:

1. The lookup uses the pod's own resolver, and a similar DNS query is traced.
2. SYNs, datagrams or pings go to each address.  SYNs never reach the application.
3. If they all work, real TCP connections carry a full-size segment in each direction.
4. For a URL, an HTTP request is sent.
"""

from __future__ import annotations

import asyncio
import math
from dataclasses import replace
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, Final, NamedTuple, TypeVar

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
    from collections.abc import Awaitable, Callable, Container, Iterable, Mapping, Sequence

    from podwire.emulator.diagnosis.core.attempt import Destination, Exchange
    from podwire.emulator.diagnosis.core.choices import Summary
    from podwire.emulator.diagnosis.sender import Sender
    from podwire.emulator.diagnosis.targets import Endpoints, Target, Targets
    from podwire.emulator.host.control.node_messages import LookupOutcome, PlannedProbe, Step

    # An address and a port.
    Server = tuple[str, int]
    # Sends one probe to each server.
    Send = Callable[[Sequence[Server]], Awaitable[list[Probed]]]
    # Runs the client's resolver with a timeout; None if the client has no resolver.
    Resolve = Callable[[float], Awaitable[LookupOutcome | None]]

T = TypeVar("T")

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
# On a slow path, a full-size probe gets the time of this many round trips in addition.
FULL_SIZE_ROUND_TRIPS: Final = 3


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
        self.sender = sender
        self.targets = targets
        self.options = options
        self._timeout_s = options.timeout_s or DEFAULT_TIMEOUT_S
        self._patience_s = options.timeout_s or PATIENT_TIMEOUT_S
        self.probes: list[Probed] = []
        self.notes: list[str] = []
        # The endpoints, next hops and asymmetric paths that the probes have met.
        self._links: set[tuple[str, str]] = set()
        # The share of failures in each phase.
        self._shares = [0.0]

    async def attempt(self, target: Target) -> Attempt:
        """Probe a target; if its lookup fails, the API's addresses are still tried."""
        destination = target.destination
        if target.note:
            self.notes.append(target.note)
        lookup = await self._look_up(target) if target.name else None
        sent = 0
        losses: list[Exchange] = []
        if servers := self._servers(target, lookup):
            summary = summarize(await self._connect(servers, destination))
            self.probes += summary.probes
            self._shares.append(summary.share)
            sent = summary.sent
            losses = [probe.exchange for probe in summary.lost]
            connects = [probe.exchange for probe in summary.probes]
            if not summary.share and destination.protocol == "tcp" and not losses:
                self.probes += await self._cover(connects, self._both_ways)
            if not summary.share and destination.scheme:
                destination = await self._request(target, connects)
        return Attempt(
            client=self.sender.client,
            destination=destination,
            lookup=lookup,
            exchanges=tuple(probe.exchange for probe in self.probes),
            sent=sent,
            lost=len(losses),
            losses=tuple(losses),
            routers=self.sender.routers,
            nics=self.sender.nics,
            share=max(self._shares),
        )

    def _servers(self, target: Target, lookup: Lookup | None) -> Sequence[Server]:
        """Return the addresses and ports to connect to."""
        addresses = target.addresses
        if lookup and lookup.addresses:
            addresses = lookup.addresses
        servers = target.servers or [(address, target.destination.port) for address in addresses]
        if len(servers) > MAX_ENDPOINTS:
            self.notes.append(f"only {MAX_ENDPOINTS} of {len(servers)} addresses were tried")
        return servers[:MAX_ENDPOINTS]

    async def _explore(
        self, first: Sequence[Probed], endpoint_counts: Mapping[Server, int], send: Send
    ) -> list[list[Probed]]:
        """Repeat probes until they have met every choice; return those of each server.

        ``first`` have already been sent, and ``endpoint_counts`` says how many endpoints to seek.
        """
        by_server: dict[Server, list[Probed]] = {server: [] for server in endpoint_counts}
        latest = first
        count = 0
        while latest:
            for probe in latest:
                by_server[probe.exchange.address, probe.exchange.port].append(probe)
            count += len(latest)
            wanted = _next_round(by_server, endpoint_counts)
            if not wanted:
                break
            if count >= MAX_PROBES:
                self.notes.append(f"some paths may be untried after {count} probes")
                break
            latest = await send(wanted[:MAX_ROUND])
        return list(by_server.values())

    # The lookup

    async def _look_up(self, target: Target) -> Lookup:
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
            versions=tuple(outcome.get("versions", ())),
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
        if _partial_failure(by_server) and any(map(self._may_be_delayed, _joined(by_server))):
            by_server = await self._query(outcome, LOSS_PROBES, self._patience_s / 2)
        if summary := _partial_failure(by_server):
            self._shares.append(summary.share)
            failures = [probe for probe in summary.probes if probe.exchange.failed]
            self.probes += failures[:1]
            return {**outcome, "error": "timeout"}

        queries = _joined(by_server)
        if has_timed_out:
            outcome = await self._retry_patiently(outcome, queries, resolve)
        is_answered = outcome["error"] not in UNANSWERED
        if is_answered and all(query.exchange.failed for query in queries):
            # The server is slow, so the traced queries need as much time as the resolver's took.
            timeout_s = self._timeout_s + outcome["duration_s"]
            queries = _joined(await self._query(outcome, LOSS_PROBES, timeout_s))

        # With several servers or endpoints, show a query that had the resolver's result.
        alike = [query for query in queries if query.exchange.failed != is_answered]
        self.probes += alike[:1]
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
        self._shares.append(len(failed) / len(outcomes))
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
        send = partial(
            self.sender.send, "lookup", timeout_s=timeout_s, udp=True, question=outcome["question"]
        )
        first = await send(_repeated(servers, count))
        if count < LOSS_PROBES and _has_failed(first):
            first += await send(_repeated(servers, LOSS_PROBES))
        return await self._explore(first, endpoint_counts, send)

    # Connections

    async def _connect(self, servers: Sequence[Server], wanted: Destination) -> list[list[Probed]]:
        """Probe each server, with all of its endpoints and the paths to them."""
        behind = await asyncio.gather(*(self.targets.endpoints(*server) for server in servers))
        machines = {address for address, _ in servers}
        for endpoints in behind:
            machines |= endpoints.nodes
        await self.sender.include(machines)
        total = max(len(servers), *(endpoints.total for endpoints in behind))
        probes, send = await self._first_probes(servers, wanted, are_alike=total == 1)
        endpoint_counts, direct = self._plan_endpoints(servers, behind)
        by_server = await self._explore(probes, endpoint_counts, send)

        tried = {probe.exchange.endpoint for probe in _joined(by_server)}
        is_balanced = bool(tried - {address for address, _ in servers})
        if is_balanced:
            direct = [(address, port) for address, port in direct if address not in tried]
            if direct:
                probes = _joined(by_server) + await send(direct)
                endpoint_counts |= dict.fromkeys(direct, 1)
                by_server = await self._explore(probes, endpoint_counts, send)
            self._note_untried_endpoints(len(tried) + len(direct), total)

        # After a random loss, each further connection could fail by bad luck.
        probes = _joined(by_server)
        if not _has_failed(probes):
            self._links = {*links_of(probes), *one_sided(probes)}
        return by_server

    async def _first_probes(
        self, servers: Sequence[Server], wanted: Destination, *, are_alike: bool
    ) -> tuple[list[Probed], Send]:
        """Send the first probes; also return how to send more with a timeout that suffices."""
        udp = wanted.protocol == "udp"
        # A name server responds only to a query, and only a response tests the path back.
        question = DNS_QUESTION if udp and wanted.port == DNS_PORT else ""
        send = partial(
            self.sender.send, "connect", timeout_s=self._timeout_s, udp=udp, question=question
        )
        many = _repeated(servers, LOSS_PROBES)
        # Repeated SYNs never reach the application, but datagrams do.
        first = many if wanted.protocol == "tcp" else servers
        probes = await send(first, are_alike=are_alike)
        if self._timeout_s < self._patience_s and any(map(self._may_be_delayed, probes)):
            send = partial(send, timeout_s=self._patience_s)
            probes = await send(first, are_alike=are_alike)
        if wanted.protocol != "tcp" and any(map(self._may_be_lossy, probes)):
            probes += await send(many)
        return probes, send

    def _plan_endpoints(
        self, servers: Sequence[Server], behind: Sequence[Endpoints]
    ) -> tuple[dict[Server, int], list[Server]]:
        """Return how many endpoints to seek through each server, and those to probe directly.

        Chance would take too long to reach all endpoints of a large Service.  With session affinity
        it reaches only one, but the affinity ends, and the next endpoint can be any.
        """
        endpoint_counts = {}
        direct: list[Server] = []
        for server, endpoints in zip(servers, behind, strict=True):
            is_beyond_chance = endpoints.has_affinity or endpoints.total > MAX_BALANCED
            if is_beyond_chance and self.sender.client.pod and endpoints.servers:
                endpoint_counts[server] = 1
                direct += endpoints.servers[:MAX_ENDPOINTS]
            elif endpoints.has_affinity:
                endpoint_counts[server] = 1
            else:
                endpoint_counts[server] = min(endpoints.total, MAX_ENDPOINTS)
        return endpoint_counts, direct

    def _note_untried_endpoints(self, tried: int, total: int) -> None:
        if tried >= total:
            return
        why = "this client's probes were sent to no other"
        if total > MAX_ENDPOINTS:
            why = f"trace tries at most {MAX_ENDPOINTS}"
        self.notes.append(f"{tried} of {total} endpoints were tried: {why}")

    def _may_be_delayed(self, probe: Probed) -> bool:
        """Return whether a probe that timed out may still be on its way."""
        is_held = self.options.has_delay or _is_queued(probe)
        return is_held and probe.exchange.result == "timeout" and not probe.has_ended

    def _may_be_lossy(self, probe: Probed) -> bool:
        """Return whether further probes may have another result than this one, by chance."""
        is_lost = probe.exchange.result == "timeout" and probe.has_ended
        return is_lost or _is_queued(probe) or self.options.has_loss

    async def _cover(
        self, connects: Sequence[Exchange], use: Callable[[Exchange], Awaitable[list[Probed]]]
    ) -> list[Probed]:
        """Use connections until one fails, or they have met the choices that the SYNs have met.

        ``use`` opens a connection like one of ``connects``, and returns the probes sent on it.  The
        result has the probes of one connection to each endpoint, of a failed one if there is any.
        """
        untried = set(self._links)
        batch = connects
        connections: list[list[Probed]] = []
        for _ in range(MAX_CONNECTION_ROUNDS):
            connections += await asyncio.gather(*map(use, batch))
            probes = _joined(connections)
            untried -= set(links_of(probes))
            for connection in connections:
                untried -= set(one_sided(connection[:1]))
            # A probe without steps shows no choice.
            has_steps = any(probe.exchange.steps or probe.handshake for probe in probes)
            if not untried or not has_steps or _has_failed(probes):
                break
            batch = _to_untried_endpoints(connects, untried) or connects
        if any(map(_has_failed, connections)) and len(self._links) > 1:
            sample = _repeated(connects, SHARE_CONNECTIONS)
            connections += await asyncio.gather(*map(use, sample))
        failing = list(filter(_has_failed, connections))
        self._shares.append(len(failing) / len(connections))
        # A later entry replaces an earlier one: the last failed connection wins, or the first.
        by_endpoint = {}
        for connection in (*reversed(connections), *failing):
            if connection:
                by_endpoint[connection[0].exchange.endpoint] = connection
        return _joined(by_endpoint.values())

    # Full-size packets

    async def _both_ways(self, connect: Exchange) -> list[Probed]:
        """Open a connection, and send a full-size segment from the client and from the server."""
        sender = self.sender
        timeout_s = self._timeout_s + FULL_SIZE_ROUND_TRIPS * (connect.round_trip_s or 0.0)
        address, port = connect.address, connect.port
        # Through a Service with several endpoints, the connection could go to any of them.
        endpoints = [endpoint for origin, endpoint in self._links if origin == address]
        if sender.client.pod and len(endpoints) > 1:
            address, port = connect.endpoint, connect.endpoint_port
        opening = await sender.plan(address, port, udp=False)
        plans = await sender.source.probe_hold(opening, timeout_s)
        try:
            probes = await self._in_turn(plans, timeout_s)
        finally:
            await sender.source.probe_release(opening)
        # Both directions belong to the address that was dialed, and to the endpoint behind it.
        relabeled = []
        for probe in probes:
            exchange = replace(
                probe.exchange,
                address=connect.address,
                port=connect.port,
                endpoint=probes[0].exchange.endpoint,
                endpoint_port=probes[0].exchange.endpoint_port,
            )
            relabeled.append(probe._replace(exchange=exchange))
        return relabeled

    async def _in_turn(self, plans: Sequence[PlannedProbe], timeout_s: float) -> list[Probed]:
        """Send each full-size probe from the machine at which the previous one has arrived."""
        probes = []
        node = self.sender.client.node
        for plan in plans:
            probe = await self._one_way(node, plan, timeout_s)
            if probe is None:
                break
            probes.append(probe)
            delivery = arrival(probe.exchange.steps)
            if probe.exchange.failed or delivery is None:
                break
            node = delivery["node"]
        return probes

    async def _one_way(self, node: str, plan: PlannedProbe, timeout_s: float) -> Probed | None:
        """Send a full-size segment, and smaller ones as path MTU discovery would."""
        mtu = 0  # no limit
        all_too_big: list[Step] = []
        for _ in range(MAX_MTU_STEPS):
            send = partial(self.sender.nodes[node].probe_full_size, plan, mtu, timeout_s)
            outcome, (steps,) = await self.sender.record([plan], timeout_s, send)
            if outcome is None:
                return interrupted(plan, steps)
            too_big = [step for step in steps if step["mtu"]]
            all_too_big += too_big
            if outcome["ok"] and too_big and arrival(steps) is None:
                mtu = min(step["mtu"] for step in too_big)
            elif not outcome["ok"] and not too_big and timeout_s < self._patience_s / 2:
                # A busy host or a random loss must not pass for a black hole.
                timeout_s = self._patience_s / 2
            else:
                break
        assert outcome is not None
        for step in all_too_big:
            if outcome["ok"] and step["node"] in self.sender.routers:
                self.notes.append(
                    f"{step['node']} forwards at most {step['mtu']} bytes; "
                    "its ICMP error makes TCP send less"
                )
        return probed("full-size", plan, outcome, steps)

    # HTTP

    async def _request(self, target: Target, connects: Sequence[Exchange]) -> Destination:
        """Request each URL; return the first that fails, otherwise the first one."""
        urls = target.requests or (target.destination,)
        if len(urls) > MAX_REQUESTS:
            self.notes.append(f"only {MAX_REQUESTS} of {len(urls)} paths were requested")
        # Only the first URL is requested from every endpoint.
        responses = await self._cover(connects, partial(self._get, urls[0]))
        for response in responses:
            if response.exchange.failed:
                self.probes.append(response)
                return urls[0]
        for url in urls[1:MAX_REQUESTS]:
            (response,) = await self._get(url, replace(connects[0], port=url.port))
            if response.exchange.failed:
                self._shares.append(1)
                self.probes.append(response)
                return url
        self.probes.append(responses[0])
        return urls[0]

    async def _get(self, url: Destination, connect: Exchange) -> list[Probed]:
        """Request a URL on a new connection to the address and port of ``connect``."""
        sender = self.sender
        opening = await sender.plan(connect.address, connect.port, udp=False)
        # It matches the client's first segment with data, and all that the server sends in return.
        data: PlannedProbe = {**opening, "number": opening["number"] + 2, "ident": 1}
        request = partial(
            sender.source.probe_request,
            opening,
            _http_request(url),
            server_name=url.host if url.scheme == "https" else "",
            insecure=self.options.insecure,
            timeout_s=self._patience_s,
        )
        outcome, (handshake, later) = await sender.record(
            [opening, data], self._patience_s, request
        )
        return [requested(opening, outcome, handshake, later)]


def _http_request(url: Destination) -> bytes:
    """Return a GET request for a URL; its own headers replace the default ones."""
    host = with_port(url.host, url.port).removesuffix(f":{DEFAULT_PORTS[url.scheme]}")
    headers = {}
    for name, value in (("User-Agent", "podwire-trace"), ("Accept", "*/*"), *url.headers):
        headers[name.lower()] = f"{name}: {value}"
    lines = [f"GET {url.path} HTTP/1.1", f"Host: {host}", *headers.values(), "Connection: close"]
    return "\r\n".join((*lines, "", "")).encode()


def _next_round(
    by_server: Mapping[Server, Sequence[Probed]], endpoint_counts: Mapping[Server, int]
) -> list[Server]:
    """Return each server as often as it needs further probes."""
    all_failed = all(probe.exchange.failed for probe in _joined(by_server.values()))
    is_decided = all_failed or any(map(is_failure_certain, by_server.values()))
    servers = []
    for server, probes in by_server.items():
        servers += [server] * further_probes(probes, endpoint_counts[server], is_decided=is_decided)
    return servers


def _to_untried_endpoints(
    connects: Sequence[Exchange], untried: Container[tuple[str, str]]
) -> list[Exchange]:
    return [connect for connect in connects if (connect.address, connect.endpoint) in untried]


def _partial_failure(by_server: Sequence[Sequence[Probed]]) -> Summary | None:
    """Return the best name server's summary if some of its queries fail, but not all.

    It then has a failing replica or path, which the resolver's retry can meet again.
    """
    summaries = [summarize([queries]) for queries in by_server]
    best = min(summaries, key=lambda summary: summary.share, default=None)
    if best is not None and 0 < best.share < 1:
        return best
    return None


def _repeated(items: Sequence[T], at_least: int) -> list[T]:
    """Repeat all items equally often, so that there are at least so many."""
    return list(items) * math.ceil(at_least / len(items))


def _joined(groups: Iterable[Sequence[Probed]]) -> list[Probed]:
    return list(chain.from_iterable(groups))


def _is_queued(probe: Probed) -> bool:
    """Return whether a probe has passed a qdisc."""
    return any(step["event"] == "queue" for step in probe.exchange.steps)


def _has_failed(probes: Sequence[Probed]) -> bool:
    return any(probe.exchange.failed for probe in probes)
