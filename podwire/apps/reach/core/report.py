"""The result of ``podwire reach``."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final, Literal

from podwire.apps.reach.core.ranges import NONE, Ranges, port_number, port_spans, ports_text

Verdict = Literal["open", "by-address", "partial", "blocked", "unknown"]
OUTSIDE: Final = "outside"


def without_addresses(end: str) -> str:
    """Return ``outside`` for an end such as ``outside 10.0.0.0/8``, and any other end as it is."""
    return end.partition(" ")[0]


@dataclass(frozen=True, slots=True)
class Connection:
    """The ports on which ``source`` can reach ``target``, in a ``Reachability``.

    An end is a workload such as ``shop/deployment/web``, a Service such as ``shop/service/api``, or
    ``outside`` with a range of addresses.  ``verdict`` is ``open``, ``by-address`` (the Service's
    name does not resolve), ``partial`` (only between some pods), ``blocked`` or ``unknown``.  Only
    a closed connection has a ``cause``.  ``has_stand_in`` is true if an end is one of the report's
    ``stand_ins``, or a Service whose only pod is one.

    From the outside to a Service, the ports are its declared node ports.  They are the Service's
    own if ``via`` is ``load-balancer``, ``external-ip``, or ``node-port`` for an assigned one.
    """

    source: str
    target: str
    verdict: Verdict
    numbers: Ranges = field(repr=False)
    depends_on_plugin: bool = False
    cause: str = ""
    addresses: Ranges = field(default=NONE, repr=False)
    has_stand_in: bool = False
    via: Literal["", "load-balancer", "external-ip", "node-port"] = ""

    @property
    def ports(self) -> dict[str, list[tuple[int, int]]]:
        """The first and the last port of each range, by protocol: ``{"tcp": [(80, 80)]}``."""
        return port_spans(self.numbers)

    def has_port(self, port: int, protocol: str = "tcp") -> bool:
        """Return whether it includes a port."""
        return self.numbers.has(port_number(protocol, port))

    def __str__(self) -> str:
        return f"{self.source} -> {self.target}: {ports_text(self.numbers)}"

    def __repr__(self) -> str:
        if self.cause:
            return f"<{self}, {self.verdict}: {self.cause}>"
        return f"<{self}, {self.verdict}>"


@dataclass(frozen=True, order=True)
class ReachFinding:
    """A fault that needs no expectation, in a ``Reachability``.

    ``is_new`` is false if the base has the same fault.
    """

    subject: str
    kind: Literal[
        "dns",
        "service",
        "webhook",
        "api-server",
        "no-pod",
        "some-pods",
        "policy",
        "dependency",
        "route",
    ]
    summary: str
    cause: str
    depends_on_plugin: bool = False
    is_new: bool = True


@dataclass(frozen=True)
class PolicyChange:
    """A change that concerns a policy which Podwire does not enforce, in a ``Reachability``.

    For ``added``, ``removed`` and ``edited``, the ``workloads`` are those that the policy may
    select.  For ``selection``, they are those that it may select in only one of the two inputs.
    For ``peers``, they are those with a change of a label or service account that the policy names.
    """

    policy: str
    change: Literal["added", "removed", "edited", "selection", "peers"]
    workloads: tuple[str, ...]


@dataclass(frozen=True)
class FlowResult:
    """The result for one flow, in a ``Reachability``.  It is true if it is ``ok``.

    ``expected`` is "" for a flow without an expectation.  ``before`` is its verdict in the base.
    ``is_still_unknown`` is true if it is unknown in both states, for unchanged reasons.
    """

    namespace: str
    source: str
    target: str
    protocol: str
    expected: str
    verdict: Verdict
    cause: str
    depends_on_plugin: bool = False
    before: str = ""
    is_still_unknown: bool = False
    # Whether it is unknown only because of a mesh or of policies that are not enforced.
    _is_unenforced: bool = field(default=False, repr=False, compare=False)
    # All that an unknown verdict depends on: pairs of an unenforced policy, or "", and a fact.
    _basis: frozenset[tuple[str, str]] = field(default=frozenset(), repr=False, compare=False)

    @property
    def ok(self) -> bool:
        """Whether it has the expected verdict, or else that of the base, or else is open."""
        if self.is_still_unknown:
            return True
        if self.expected == "not-blocked":
            return self.verdict == "open" or self._is_unenforced
        wanted = self.expected or self.before or "open"
        return self.verdict == wanted and self.verdict != "unknown"

    def __bool__(self) -> bool:
        return self.ok
