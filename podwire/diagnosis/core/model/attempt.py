"""What a real or imagined client did to reach a target, and what happened to its packets.

``podwire trace client web:80`` makes one ``Attempt``.  It has the ``Lookup`` of the name, and an
``Exchange`` for each packet that was traced: a DNS query, a SYN to each endpoint, full-size
segments and an HTTP request.  ``podwire diagnose`` sends no packets.  It has the nodes evaluate
imagined ``Flow``s, and turns each ``Failure`` into an ``Attempt``, so both commands share their
explainers.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from enum import IntEnum
from typing import TYPE_CHECKING, Final, Literal, NamedTuple

from podwire.diagnosis.core.model.families import only
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import pod_ips
from podwire.emulator.net.topology import NIC

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.host.control.dns_review import DnsReview
    from podwire.emulator.host.control.node_messages import Step
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.gateway.tracing import Decision

Protocol = Literal["tcp", "udp", "icmp"]
Purpose = Literal["lookup", "connect", "full-size", "request"]
Result = Literal[
    "ok", "timeout", "refused", "unreachable", "not-sent", "tls-error", "http-error", "no-reply"
]
# The results of a probe, and the errors of a lookup, to which no server has responded.
UNANSWERED: Final = ("timeout", "unreachable")


class Client(NamedTuple):
    """Where the probes start; ``pod`` is "" for a machine.

    ``ip`` is the one of its ``addresses`` that has the IP version of the trace.
    """

    label: str
    node: str
    ip: str
    pod: str = ""
    namespace: str = "default"
    addresses: tuple[str, ...] = ()
    # Whether a machine stands for a proxy that runs in its network namespace.
    is_proxy: bool = False

    @classmethod
    def of_pod(cls, pod: Object, node: str, ip: str) -> Client:
        """Return a pod on the machine ``node`` that sends from ``ip``."""
        return cls(name_of(pod), node, ip, name_of(pod), namespace_of(pod), pod_ips(pod))

    def of_version(self, version: int) -> Client:
        """Return the client with its address of an IP version, which may be ""."""
        addresses = only(self.addresses or (self.ip,), version)
        return self._replace(ip=addresses[0] if addresses else "")


class Destination(NamedTuple):
    """The target as the user gave it.

    ``host`` is an address or a name, and ``scheme`` is "" unless the target is a URL.  If it stands
    for a Kubernetes object, ``kind``, ``name`` and ``namespace`` identify that object.
    """

    label: str
    host: str
    port: int
    protocol: Protocol
    scheme: str = ""
    path: str = ""
    kind: str = ""
    name: str = ""
    namespace: str = ""
    headers: tuple[tuple[str, str], ...] = ()

    def standing_for(self, kind: str, name: str, namespace: str) -> Destination:
        """Return the destination, marked as standing for a Kubernetes object."""
        return self._replace(kind=kind, name=name, namespace=namespace)


@dataclass(frozen=True, slots=True)
class Exchange:
    """One traced packet and its reply.

    ``endpoint`` is the address that the packet had after all translation.  ``no-reply`` is the
    result of a UDP datagram that was delivered and not answered, which is no failure.
    """

    purpose: Purpose
    protocol: Protocol
    address: str
    port: int
    result: Result
    # The result in words, such as "no response within 1 s".
    text: str
    # Oldest first.
    steps: tuple[Step, ...] = ()
    endpoint: str = ""
    endpoint_port: int = 0
    round_trip_s: float | None = None
    http_status: int = 0
    # See ``RequestOutcome``.
    tls_reason: str = ""
    verify_message: str = ""
    location: str = ""
    body: str = field(default="", repr=False)
    certificate_names: tuple[str, ...] = ()

    @property
    def failed(self) -> bool:
        """Whether the client would see an error."""
        return self.result not in ("ok", "no-reply")

    @property
    def receiver(self) -> tuple[str, int]:
        """The address and port that the packet had after all translation."""
        return self.endpoint or self.address, self.endpoint_port or self.port


class Response(NamedTuple):
    """The result of the request for a URL at one endpoint."""

    url: Destination
    exchange: Exchange


@dataclass(frozen=True, slots=True)
class Lookup:
    """The resolution of a name by the client's hosts file and resolver.

    ``error`` is "" on success, otherwise NXDOMAIN, SERVFAIL, REFUSED, NODATA, ``timeout`` or
    ``unreachable``.  ``servers`` and ``search`` are from its resolv.conf.
    """

    name: str
    source: Literal["hosts", "dns", "api"]
    addresses: tuple[str, ...] = ()
    aliases: tuple[str, ...] = ()
    error: str = ""
    servers: tuple[str, ...] = ()
    search: tuple[str, ...] = ()
    duration_s: float = 0.0
    # The search name that decided the result, and the DNS pod and the plugin that answered it.
    question: str = ""
    replica: str = ""
    by: str = ""
    # The IP versions in which the name has addresses, the one that the client prefers first.
    versions: tuple[int, ...] = ()


@dataclass(frozen=True, slots=True)
class Attempt:
    """Everything that one ``podwire trace`` did.

    ``lookup`` is None if the target is an address.  ``sent`` and ``lost`` count the repeated probes
    that measure partial loss; ``losses`` are the lost ones, which are not among ``exchanges``.
    ``routers`` are the names of the cluster's routers.
    """

    client: Client
    destination: Destination
    lookup: Lookup | None = None
    exchanges: tuple[Exchange, ...] = ()
    sent: int = 0
    lost: int = 0
    losses: tuple[Exchange, ...] = ()
    routers: frozenset[str] = frozenset()
    # The names of the machines' network interfaces.
    nics: frozenset[str] = frozenset([NIC])
    # What each DNS pod would answer to the lookup.
    dns_reviews: Mapping[str, DnsReview] = field(default_factory=dict)
    # Of the client's tries, the fraction that fails although it retransmits.
    share: float = 0.0
    # True if ``share`` depends on the random choices that the probes happened to meet.
    is_sampled: bool = False
    # The failed attempt of a proxy, or of any other server, that makes this client's request fail.
    backend: Attempt | None = None
    # The attempts of the servers between the client's and that one, in order.
    intermediate: tuple[Attempt, ...] = ()
    # The server's own attempts for the request that work; not all of them if one has failed.
    onward: tuple[Attempt, ...] = ()
    # Whether it repeats a call that a server was seen to make, and not one that objects configure.
    is_observed: bool = False
    # What a Gateway does with the request, and the proxy that received it.
    decision: Decision | None = None
    proxy: Client | None = None
    # One for each endpoint and the first URL, and one for each other URL.  ``exchanges`` has only
    # the request that decides the result.
    responses: tuple[Response, ...] = ()
    # Whether this is only the connection of a trace whose lookup got no response.
    follows_lost_lookup: bool = False
    # Only if a node connects to the API server or etcd: which one, and all nodes that fail alike.
    server: str = ""
    cut_off_nodes: tuple[str, ...] = ()

    @property
    def tiers(self) -> tuple[Attempt, ...]:
        """The failed attempts of the servers behind this one, in order."""
        return (*self.intermediate, self.backend) if self.backend else ()

    def next_tier(self) -> Attempt | None:
        """Return the first of the ``tiers``, with the others as its own."""
        if not self.intermediate:
            return self.backend
        first, *others = self.intermediate
        return replace(first, intermediate=tuple(others), backend=self.backend)

    def made_for(self, purpose: Purpose) -> tuple[Exchange, ...]:
        """Return the exchanges that have a purpose."""
        return tuple(exchange for exchange in self.exchanges if exchange.purpose == purpose)


class Flow(NamedTuple):
    """An imagined connection from the namespace of ``node`` that has the address ``source``.

    A machine chooses its own source address, as its programs would.  A ping has the port 0.
    Without ``full_size``, TCP ends after the handshake, which halves the cost.
    """

    node: str
    source: str
    address: str
    port: int
    protocol: Protocol
    full_size: bool = True


class Effect(IntEnum):
    """What undoing or deleting something does to a flow."""

    # The flow works now, and could not be followed to its end afterwards.
    UNKNOWN = -2
    BREAKS = -1
    NONE = 0
    FURTHER = 1
    REPAIRS = 2


class Failure(NamedTuple):
    """A flow that does not work on some of its paths.

    ``exchanges`` has one path for each kind of failure, with its steps as a probe would record
    them.  ``share`` is the part of all connections that fail.
    """

    flow: Flow
    exchanges: tuple[Exchange, ...]
    share: float


def first_failed(exchanges: Sequence[Exchange]) -> Exchange | None:
    """Return the first exchange that has failed, or None."""
    return next((exchange for exchange in exchanges if exchange.failed), None)
