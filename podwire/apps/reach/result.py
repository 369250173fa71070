"""What ``podwire.reach`` returns."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import TYPE_CHECKING, Any

from podwire.apps.reach.core.ranges import ALL_PORTS, PROTOCOLS, SCTP_PORTS, one_port
from podwire.apps.reach.core.report import OUTSIDE, without_addresses
from podwire.apps.reach.output import formats, markdown
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.text.typos import similar
from podwire.emulator.net.addr import address_or_none

if TYPE_CHECKING:
    from podwire.apps.reach.core.ranges import Ranges
    from podwire.apps.reach.core.report import (
        Connection,
        FlowResult,
        PolicyChange,
        ReachFinding,
        Verdict,
    )


@dataclass(frozen=True)
class Reachability:
    """The result of ``reach``; ``str()`` returns the text that ``podwire reach`` prints.

    ``connections`` has everything that is not blocked.  ``opened`` and ``closed`` are the
    differences from the base, or from the cluster before the outage.  ``flows`` has the results of
    the expectations, ``findings`` the faults that need none, and ``notes`` what was assumed or
    skipped.  ``names`` are the workloads and Services.
    ``stand_ins`` are the pods that represent the rest of the cluster, such as
    ``shop/stand-in/app=backup``, ``{team=ops}/stand-in/*`` and ``*/stand-in/*``.

    ``warnings`` name what is deployed but missing from the report.  ``remarks`` deserve a look,
    but are not certain faults; they never change the exit code.  ``guesses`` has those remarks
    that ``strict`` turns into findings.

    Two kinds of differences have an unknown effect.  ``policy_changes`` concern the policies that
    Podwire does not enforce.  ``uncertain`` are the connections that a change affects, and that
    are unknown before or after it.
    """

    connections: tuple[Connection, ...] = field(default=(), repr=False)
    is_diff: bool = False
    opened: tuple[Connection, ...] = ()
    closed: tuple[Connection, ...] = ()
    flows: tuple[FlowResult, ...] = ()
    findings: tuple[ReachFinding, ...] = ()
    notes: tuple[str, ...] = ()
    names: tuple[str, ...] = field(default=(), repr=False)
    # The addresses that ``outside`` can stand for.
    _outside: Ranges | None = field(default=None, repr=False)
    # The workloads without a running pod.
    _absent: frozenset[str] = field(default=frozenset(), repr=False)
    warnings: tuple[str, ...] = ()
    remarks: tuple[str, ...] = ()
    policy_changes: tuple[PolicyChange, ...] = ()
    uncertain: tuple[Connection, ...] = ()
    stand_ins: tuple[str, ...] = field(default=(), repr=False)
    # The pairs about which a group of connections says nothing, such as a single pod and itself.
    _unprobed: frozenset[tuple[str, str]] = field(default=frozenset(), repr=False)
    # All ports of each Service.
    _service_ports: tuple[tuple[str, Ranges], ...] = field(default=(), repr=False)
    # The Services that have a load balancer or external IPs.
    _with_own_address: frozenset[str] = field(default=frozenset(), repr=False)
    _is_grouped: bool = field(default=True, repr=False)
    # The workloads and Services that the base lacks.
    _added: frozenset[str] = field(default=frozenset(), repr=False)
    guesses: tuple[ReachFinding, ...] = field(default=(), repr=False)

    @property
    def unknown(self) -> tuple[Connection, ...]:
        """The connections that a policy may affect which Podwire does not enforce, and SCTP."""
        return tuple(row for row in self.connections if row.verdict == "unknown")

    @property
    def exit_code(self) -> int:
        """2 if a flow or a change's effect is unknown, 1 for a failure or a difference, or 0."""
        if self.policy_changes or any(row.numbers & ALL_PORTS for row in self.uncertain):
            return 2
        for flow in self.flows:
            is_unknown = flow.verdict == "unknown" or (
                flow.before == "unknown" and flow.verdict != "blocked"
            )
            if is_unknown and not flow.ok:
                return 2
        if self.opened or self.closed or not all(flow.ok for flow in self.flows):
            return 1
        # Only SCTP remains.  A change of all ports includes it, so it must not turn a 1 into a 2.
        return 2 if self.uncertain else 0

    @property
    def ok(self) -> bool:
        """Whether ``exit_code`` is 0, which is also the result's truth; findings do not count."""
        return not self.exit_code

    def __bool__(self) -> bool:
        return self.ok

    def verdict(self, source: str, target: str, port: int, protocol: str = "tcp") -> Verdict:
        """Return the verdict for one port; see ``Connection``.

        An end is one of ``names``, or an outside IPv4 address.  Raises ``UsageError`` for anything
        else, so that a misspelled name cannot pass as blocked.
        """
        protocol = protocol.lower()
        if protocol not in PROTOCOLS or not 0 < port < 65536:
            raise UsageError(f"expected a port of tcp, udp or sctp, got {port!r} of {protocol!r}")
        if one_port(protocol, port) & SCTP_PORTS:
            return "unknown"
        source_name, source_address = self._end(source, other=target)
        target_name, target_address = self._end(target, other=source)
        address = target_address if source_address is None else source_address
        for connection in self._by_ends.get((source_name, target_name), ()):
            # As for an expectation, a Service's port means the one at its own address, if any.
            if connection.via == "node-port" and target_name in self._with_own_address:
                continue
            has_address = address is None or connection.addresses.has(address)
            if has_address and connection.has_port(port, protocol):
                return connection.verdict
        if self._is_unprobed(source, target):
            raise UsageError(f"{source} -> {target} was not probed; ask for it with 'expect'")
        return "blocked"

    def _end(self, name: str, other: str) -> tuple[str, int | None]:
        """Return an end's name in ``connections``, and its address if it is an outside host."""
        address = address_or_none(name)
        if address is None:
            self._check_name(name)
            return name, None
        is_outside = self._outside is not None and self._outside.has(address)
        if not is_outside or address_or_none(other) is not None:
            raise UsageError(f"{name} is not outside the cluster; name a workload or a Service")
        return OUTSIDE, address

    def _is_unprobed(self, source: str, target: str) -> bool:
        """Return whether the lack of a connection between two ends does not mean "blocked"."""
        if source == target or "/service/" in source or (source, target) in self._unprobed:
            return True
        return source in self._absent or target in self._absent

    @cached_property
    def _by_ends(self) -> dict[tuple[str, str], list[Connection]]:
        by_ends: dict[tuple[str, str], list[Connection]] = {}
        for connection in self.connections:
            if connection.has_stand_in:
                continue
            ends = without_addresses(connection.source), without_addresses(connection.target)
            by_ends.setdefault(ends, []).append(connection)
        return by_ends

    def _check_name(self, name: str) -> None:
        if name not in self.names:
            meant = similar(name, self.names)
            hint = f"did you mean {meant!r}?" if meant else "write NAMESPACE/KIND/NAME"
            raise UsageError(f"{name!r} is not a workload or Service of the input; {hint}")

    def only(self, *, source: str = "", target: str = "") -> Reachability:
        """Return the result for one source or target, which is one of ``names`` or ``outside``."""
        for name in {source, target} - {"", OUTSIDE, *self.stand_ins}:
            self._check_name(name)

        def is_chosen(connection: Connection) -> bool:
            has_source = not source or source == without_addresses(connection.source)
            return has_source and (not target or target == without_addresses(connection.target))

        return replace(
            self,
            connections=tuple(filter(is_chosen, self.connections)),
            opened=tuple(filter(is_chosen, self.opened)),
            closed=tuple(filter(is_chosen, self.closed)),
            uncertain=tuple(filter(is_chosen, self.uncertain)),
        )

    def ungrouped(self) -> Reachability:
        """Return a copy whose text, Markdown and HTML group no connections or findings."""
        return replace(self, _is_grouped=False)

    def __str__(self) -> str:
        return formats.text(self)

    def to_json(self) -> dict[str, Any]:
        """Return the document of ``-o json``."""
        return formats.document(self)

    def markdown(self) -> str:
        """Return the text of ``-o markdown``, for a pull request."""
        return markdown.markdown(self)

    def svg(self) -> str:
        """Return the picture of the workloads and their connections."""
        from podwire.apps.reach.output import picture

        return picture.svg(self)

    def html(self) -> str:
        """Return one web page with the picture and the report; it has no scripts."""
        from podwire.apps.reach.output import picture

        return picture.html(self)
