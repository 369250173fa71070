"""What ``podwire.reach`` returns."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import TYPE_CHECKING, Any

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.text.typos import similar
from podwire.emulator.net.addr import address_or_none
from podwire.emulator.reach.core.ranges import ALL_PORTS, PROTOCOLS, SCTP_PORTS, one_port
from podwire.emulator.reach.core.report import OUTSIDE
from podwire.emulator.reach.output import formats, picture

if TYPE_CHECKING:
    from podwire.emulator.reach.core.ranges import Ranges
    from podwire.emulator.reach.core.report import Connection, FlowResult, ReachFinding, Verdict


@dataclass(frozen=True)
class Reachability:
    """The result of ``reach``; ``str()`` returns the text that ``podwire reach`` prints.

    ``connections`` has everything that is not blocked.  ``opened`` and ``closed`` are the
    differences from the base, or from the cluster before the outage.  ``flows`` has the results of
    the expectations, ``findings`` the faults that need none, and ``notes`` what was assumed or
    skipped.  ``names`` are the workloads and Services.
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

    @property
    def unknown(self) -> tuple[Connection, ...]:
        """The connections that a policy may affect which Podwire does not enforce, and SCTP."""
        return tuple(each for each in self.connections if each.verdict == "unknown")

    @property
    def exit_code(self) -> int:
        """2 if a flow or the diff is unknown, 1 for a failed expectation or a difference, or 0."""
        is_unknown = self.is_diff and any(each.numbers & ALL_PORTS for each in self.unknown)
        if is_unknown or any("unknown" in (each.verdict, each.before) for each in self.flows):
            return 2
        return int(bool(self.opened or self.closed) or not all(each.ok for each in self.flows))

    @property
    def ok(self) -> bool:
        """Whether ``exit_code`` is 0; findings do not count."""
        return not self.exit_code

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
        addresses = [address_or_none(each) for each in (source, target)]
        for name, address in zip((source, target), addresses, strict=True):
            if address is None:
                self._check_name(name)
            elif self._outside is None or not self._outside.has(address) or None not in addresses:
                raise UsageError(f"{name} is not outside the cluster; name a workload or a Service")
        ends = [
            n if a is None else OUTSIDE for n, a in zip((source, target), addresses, strict=True)
        ]
        for each in self._by_ends.get((ends[0], ends[1]), ()):
            is_inside = all(ip is None or each.addresses.has(ip) for ip in addresses)
            if is_inside and each.has_port(port, protocol):
                return each.verdict
        if self._is_unprobed(source, target):
            raise UsageError(f"{source} -> {target} was not probed; ask for it with 'expect'")
        return "blocked"

    def _is_unprobed(self, source: str, target: str) -> bool:
        without_pods = {each.subject for each in self.findings if each.kind == "no-pod"}
        return source == target or "/service/" in source or bool({source, target} & without_pods)

    @cached_property
    def _by_ends(self) -> dict[tuple[str, str], list[Connection]]:
        found: dict[tuple[str, str], list[Connection]] = {}
        for each in self.connections:
            found.setdefault((_short(each.source), _short(each.target)), []).append(each)
        return found

    def _check_name(self, name: str) -> None:
        if name not in self.names:
            hint = similar(name, self.names)
            hint = f"did you mean {hint!r}?" if hint else "write NAMESPACE/KIND/NAME"
            raise UsageError(f"{name!r} is not a workload or Service of the input; {hint}")

    def only(self, *, source: str = "", target: str = "") -> Reachability:
        """Return the result for one source or target, which is one of ``names`` or ``outside``."""
        for name in {source, target} - {"", OUTSIDE}:
            self._check_name(name)

        def chosen(rows: tuple[Connection, ...]) -> tuple[Connection, ...]:
            own = (each for each in rows if source in ("", _short(each.source)))
            return tuple(each for each in own if target in ("", _short(each.target)))

        opened, closed = chosen(self.opened), chosen(self.closed)
        return replace(self, connections=chosen(self.connections), opened=opened, closed=closed)

    def __str__(self) -> str:
        return formats.text(self)

    def to_json(self) -> dict[str, Any]:
        """Return the document of ``-o json``."""
        return formats.document(self)

    def markdown(self) -> str:
        """Return the text of ``-o markdown``, for a pull request."""
        return formats.markdown(self)

    def svg(self) -> str:
        """Return the picture of the workloads and their connections."""
        return picture.svg(self)

    def html(self) -> str:
        """Return one web page with the picture and the report; it has no scripts."""
        return picture.html(self)


def _short(name: str) -> str:
    return name.partition(" ")[0]
