"""What kube-proxy writes when service ports change: rules of the changed ones only; pure.

A service port has dedicated chains, and rules in shared chains, such as KUBE-SERVICES.  There each
port's rules have their place in the order of names, and are inserted and deleted by number.

In the chain that balances a port with many endpoints, each rule's probability depends on its place.
To avoid rewriting all of them, a new endpoint's rule is inserted first, and the first rule takes
the place of a deleted one.

Endpoint rules are written only when a packet or a reader reaches their service's chain
(``LazyPort``).  From then on, the tables are changed as follows.

Of N services with E endpoints each, a change of one service writes its rules, some 3 E, and a
change of one endpoint of many writes one rule and one chain, whatever N and E are.  The rules are
compared with the former ones by writing those again, so no text is kept.
"""

from __future__ import annotations

from bisect import bisect_left
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.kubeproxy.core import names
from podwire.agents.kubeproxy.core.desired import choose_endpoints, common_rules, port_rules
from podwire.agents.kubeproxy.core.modern import PortBuilder, endpoint_rules
from podwire.agents.kubeproxy.core.ruleset import LARGE_CLUSTER_ENDPOINTS, PortRules, Table
from podwire.agents.kubeproxy.core.topology import Choice, choose_any

if TYPE_CHECKING:
    from collections.abc import Collection, Container, Iterable, Sequence

    from podwire.agents.kubeproxy.core.model import PortId, ServicePort, Wanted
    from podwire.agents.kubeproxy.core.ruleset import Jump, NodeConfig, NodePort
    from podwire.emulator.net.stack.netfilter.rules import RuleSpec

# With more endpoints a port's rules are not in the order of names, see above.
MANY_ENDPOINTS: Final = 100
# Endpoints and ports that may change between two pauses: some 5 ms.
CHANGES_PER_TEXT: Final = 100
# A lazy port has up to so many endpoints: its first packet waits until all chains are made, some
# 50 ms for 1,000.  Those of larger ones are made step by step, while packets pass.
MAX_LAZY: Final = 5000
# Rules in the chain of an endpoint.
ENDPOINT_RULES: Final = 2

# A chain of the table nat, a place in it, from 1, and the new rule.
Insert = tuple[str, int, "RuleSpec"]


@dataclass(slots=True)
class TableText:
    """Changes of one table, for ``iptables-restore --noflush --counters``."""

    chains: dict[str, list[str]] = field(default_factory=dict)
    gone: dict[str, None] = field(default_factory=dict)
    commands: list[str] = field(default_factory=list)

    def text(self, table: str) -> str:
        """The table's part of the file, "" if nothing changes."""
        gone = [chain for chain in self.gone if chain not in self.chains]
        if not (self.chains or gone or self.commands):
            return ""
        lines = [f"*{table}", *(f":{chain} - [0:0]" for chain in (*self.chains, *gone))]
        for rules in self.chains.values():
            lines += rules
        lines += self.commands
        lines += [f"-X {chain}" for chain in gone]
        return "\n".join([*lines, "COMMIT", ""])


class EndpointChain(NamedTuple):
    """What ``endpoint_rules`` needs to write the chain of one endpoint."""

    comment: str
    protocol: str
    endpoint: str

    def write(self) -> tuple[str, str]:
        """Its rules."""
        return endpoint_rules(*self)


class LazyPort(NamedTuple):
    """A port's chain that balances, and the chains of its endpoints, to be written when needed."""

    service: ServicePort
    endpoints: Sequence[str]
    large: bool
    node: NodeConfig

    def chain_of(self, endpoint: str) -> EndpointChain:
        """The chain of one endpoint."""
        text = "" if self.large else self.service.key.text()
        return EndpointChain(text, self.service.protocol, endpoint)

    def write(self) -> tuple[dict[str, EndpointChain], list[str], list[RuleSpec]]:
        """The chains of endpoints, the rules before those that balance, and these."""
        builder = PortBuilder(self.node, large=self.large)
        name = self.service.key.text()
        left = range(len(self.endpoints), 0, -1)
        rules = [
            builder.balancing_spec(self.service, name, endpoint, number)
            for number, endpoint in zip(left, self.endpoints, strict=True)
        ]
        made = map(self.chain_of, self.endpoints)
        chains = dict(zip([rule.jump for rule in rules], made, strict=True))
        return chains, builder.masquerading_rules(self.service), rules


class Texts(NamedTuple):
    """What to apply: lazy ports, by the name of their chain, the chains of endpoints, by name, then
    rules that lead to them, then texts.

    The chain of a port that is no longer lazy has None: texts change its endpoint chains.
    """

    ports: dict[str, LazyPort | None]
    endpoints: dict[str, EndpointChain]
    inserts: list[Insert]
    texts: list[str]


class _Written(NamedTuple):
    service: ServicePort
    chosen: Choice
    large: bool


class _All:
    """A container that has everything."""

    def __contains__(self, _: object) -> bool:
        return True


_EVERY_ENDPOINT: Final = _All()


class Writer:
    """Knows what the tables have, and writes how they get to what is wanted."""

    def __init__(self, node: NodeConfig) -> None:
        self._node = node
        self._common = common_rules(node)
        # How many rules each of the shared chains has that belong to no port.
        self._common_sizes = {
            (name, chain): len(rules)
            for name, table in (("filter", self._common.filter), ("nat", self._common.nat))
            for chain, rules in by_chain(table).items()
        }
        # The built-in chains that jump to them, by table.
        self.places = (*dict.fromkeys((jump.table, jump.source) for jump in self._common.jumps),)
        self._ports: dict[PortId, _Written] = {}
        # Whose rules the shared chains have, in their order, by table and chain.
        self._owners: dict[tuple[str, str], list[PortId]] = {}
        self._node_ports: dict[NodePort, int] = {}
        self._totals: dict[PortId, int] = {}
        self._endpoints = 0
        self._is_large = False
        self._size = 0
        self._tables = {"nat": TableText(), "filter": TableText()}
        # Chains of endpoints, which need no text.  The first text has them all the same: it makes
        # the chains that they jump to, and changes all old rules together.
        self._endpoint_chains: dict[str, EndpointChain] = {}
        self._inserts: list[Insert] = []
        self._lazy_ports: dict[str, LazyPort | None] = {}
        # Ports whose endpoint chains are not materialized yet.
        self._lazy: dict[PortId, None] = {}
        self._is_new = True
        self._changes = 0

    # What the tables have

    @property
    def jumps(self) -> tuple[Jump, ...]:
        """The rules that must be in built-in chains."""
        return self._common.jumps

    @property
    def node_ports(self) -> tuple[NodePort, ...]:
        """The node ports to open."""
        return tuple(sorted(self._node_ports))

    def common_sizes(self) -> dict[tuple[str, str], int]:
        """How many rules each of the shared chains has."""
        owners = self._owners
        return {
            place: size + len(owners.get(place, ())) for place, size in self._common_sizes.items()
        }

    @property
    def size(self) -> int:
        """How many rules the chains of services and endpoints have."""
        return self._size

    # Texts

    def begin(self, service_chains: Iterable[str]) -> None:
        """Write the common rules, and delete the chains that are left of an earlier time."""
        for name, table in (("filter", self._common.filter), ("nat", self._common.nat)):
            self._tables[name].chains |= by_chain(table)
        self._tables["nat"].gone |= dict.fromkeys(service_chains)

    def is_full(self) -> bool:
        """Whether it is time to take the texts."""
        return self._changes >= CHANGES_PER_TEXT

    def take(self, missing: Iterable[Jump] = ()) -> Texts:
        """What to apply now."""
        for jump in missing:
            command = f"-I {jump.source} {jump.specification}"
            self._tables[jump.table].commands.append(command)
        texts = [table.text(name) for name, table in self._tables.items()]
        self._tables = {"nat": TableText(), "filter": TableText()}
        self._changes = 0
        self._is_new = False
        endpoints, self._endpoint_chains = self._endpoint_chains, {}
        inserts, self._inserts = self._inserts, []
        lazy, self._lazy_ports = self._lazy_ports, {}
        return Texts(lazy, endpoints, inserts, [text for text in texts if text])

    def put(self, port: PortId, wanted: Wanted | None, *, is_pending: bool = False) -> bool:
        """Write a service port, or delete it; False if it needs another text after this one.

        ``is_pending``: the port's Service chain is not materialized, or does not exist.
        """
        old = self._ports.get(port)
        was_lazy = is_pending and port in self._lazy
        self._lazy.pop(port, None)
        if wanted is None:
            self._count(port, 0)
            if old is not None:
                (self._put_lazy if was_lazy else self._rewrite)(port, old, None)
            return True
        service, backends = wanted
        large = self._count(port, len(backends))
        if not self._is_simple(service):
            if was_lazy:
                self._end_lazy(port)
            everything = choose_endpoints(service, backends, self._node)
            self._rewrite(port, old, _Written(service, everything, large))
            return True
        chosen = choose_any(backends, self._node.node_name, self._node.zone)
        is_free = is_pending and not self._is_new and (old is None or not old.chosen.any)
        if len(chosen) > MAX_LAZY:
            if was_lazy:
                self._end_lazy(port)
        elif was_lazy or (is_free and chosen):
            order = old.chosen.cluster if old is not None else ()
            if old is not None and len(chosen) > MANY_ENDPOINTS <= len(order):
                large = old.large
            some = Choice(arrange(order, chosen), (), bool(chosen))
            self._put_lazy(port, old, _Written(service, some, large))
            return True
        if len(chosen) <= MANY_ENDPOINTS:
            some = Choice(sorted(chosen), (), bool(chosen))
            new = _Written(service, some, large)
            if (
                old is not None
                and some.cluster
                and old == new._replace(service=old.service)
                and self._is_simple(old.service)
            ):
                self._adapt(port, old, service)
            else:
                self._rewrite(port, old, new)
            return True
        if (
            old is None
            or len(old.chosen.cluster) < MANY_ENDPOINTS
            or not self._is_simple(old.service)
        ):
            some = Choice(sorted(chosen)[:MANY_ENDPOINTS], (), True)
            self._rewrite(port, old, _Written(service, some, large))
            return False
        if old.service != service:
            old = self._adapt(port, old, service)
        return self._few(port, old, chosen)

    def can_wait(self, port: PortId, wanted: Wanted | None, *, is_pending: bool) -> bool:
        """Whether a change is quickly written and concerns new TCP connections alone."""
        old = self._ports.get(port)
        if port[1] != "tcp" or not is_pending or (wanted and len(wanted.backends) > MAX_LAZY):
            return False
        if old is not None and old.chosen.any and port not in self._lazy:
            return False
        services = [each.service for each in (old, wanted) if each is not None]
        return all(self._is_simple(each) and not each.node_port for each in services)

    def _count(self, port: PortId, endpoints: int) -> bool:
        """Note how many endpoints a port has; return whether the cluster has many."""
        self._endpoints += endpoints - self._totals.pop(port, 0)
        if endpoints:
            self._totals[port] = endpoints
        # One endpoint more or less must not change all rules again and again.
        limit = LARGE_CLUSTER_ENDPOINTS - (MANY_ENDPOINTS if self._is_large else 0)
        self._is_large = self._endpoints > limit
        return self._is_large

    def _is_simple(self, service: ServicePort) -> bool:
        """Whether an endpoint has one rule in one chain of the service."""
        modern = not self._node.behavior.has_legacy_rules
        return modern and not service.affinity_s and not service.uses_local_endpoints

    def _rules_of(self, written: _Written | None, known: Container[str]) -> PortRules:
        if written is None:
            return PortRules()
        service, chosen, large = written
        return port_rules(service, chosen, self._node, large=large, known=known)

    def _put_lazy(self, port: PortId, old: _Written | None, new: _Written | None) -> None:
        """Write what depends on the service alone."""
        chain = names.service_chain("SVC", *port)
        had, has = ((each.chosen.cluster if each is not None else ()) for each in (old, new))
        if new is None or old is None or old.service != new.service or not (had and has):
            before, after = (
                self._rules_of(each and each._replace(chosen=Choice((), (), each.chosen.any)), ())
                for each in (old, new)
            )
            self._compare(port, before, after, lazy=chain)
        if new is not None and has:
            self._lazy[port] = None
            if new != old:
                self._lazy_ports[chain] = LazyPort(new.service, has, new.large, self._node)
        elif had:
            self._tables["nat"].gone[chain] = None
        self._size += (1 + ENDPOINT_RULES) * (len(has) - len(had))
        self._size += self._node.masquerades * (bool(has) - bool(had))
        self._keep(port, new)
        self._changes += 1

    def _end_lazy(self, port: PortId) -> None:
        """Materialize a lazy port's endpoint chains, so that texts can change them."""
        self._lazy_ports[names.service_chain("SVC", *port)] = None

    def _keep(self, port: PortId, new: _Written | None) -> None:
        if new is None:
            del self._ports[port]
        else:
            self._ports[port] = new

    def _adapt(self, port: PortId, old: _Written, service: ServicePort) -> _Written:
        """Write what depends on the service alone, and leave its many endpoints as they are."""
        one = old._replace(chosen=old.chosen._replace(cluster=old.chosen.cluster[:1]))
        chain = names.service_chain("SVC", service.key.text(), service.protocol)
        self._rewrite(port, one, one._replace(service=service), balancing=chain)
        self._ports[port] = old._replace(service=service)
        return self._ports[port]

    def _rewrite(
        self, port: PortId, old: _Written | None, new: _Written | None, balancing: str = ""
    ) -> None:
        """Write the chains that differ, and the rules in shared chains.

        The chain ``balancing`` has more rules than ``old`` and ``new`` list, and as many as before.
        """
        stay: Container[str] = ()
        if not self._is_new and all(map(self._has_plain_endpoints, (old, new))):
            self._rewrite_endpoints(old, new)
            stay = _EVERY_ENDPOINT
        elif old and new and (old.service, old.large) == (new.service, new.large):
            # The chains of endpoints that stay are the same.
            stay = set(old.chosen.reachable).intersection(new.chosen.reachable)
        before, after = self._rules_of(old, stay), self._rules_of(new, stay)
        self._compare(port, before, after, balancing=balancing)
        self._keep(port, new)
        self._changes += 1 + (len(new.chosen.cluster) if new else 0)

    def _compare(
        self,
        port: PortId,
        before: PortRules,
        after: PortRules,
        *,
        balancing: str = "",
        lazy: str = "",
    ) -> None:
        """Write what differs, but for the chain ``lazy``, which others write."""
        for name, was, now in (
            ("nat", before.nat, after.nat),
            ("filter", before.filter, after.filter),
        ):
            had, has = by_chain(was), by_chain(now)
            text = self._tables[name]
            for chain in had | has:
                rules = has.get(chain, [])
                if chain == lazy:
                    continue
                if chain == balancing:
                    for number, (rule, former) in enumerate(zip(rules, had[chain], strict=True), 1):
                        if rule != former:
                            text.commands.append(f"-R {chain} {number} {rule.split(' ', 2)[2]}")
                elif chain in was.chains or chain in now.chains:
                    self._size += len(rules) - len(had.get(chain, ()))
                    if chain not in now.chains:
                        text.gone[chain] = None
                    elif chain not in was.chains or rules != had[chain]:
                        text.chains[chain] = rules
                elif rules != had.get(chain):
                    text.commands += self._share(port, name, chain, had.get(chain, []), rules)
        for node_port in before.node_ports - after.node_ports:
            self._node_ports[node_port] -= 1
            if not self._node_ports[node_port]:
                del self._node_ports[node_port]
        for node_port in after.node_ports - before.node_ports:
            self._node_ports[node_port] = self._node_ports.get(node_port, 0) + 1

    def _has_plain_endpoints(self, written: _Written | None) -> bool:
        """Whether the chains of its endpoints are alike, also if there are none."""
        return written is None or (
            not self._node.behavior.has_legacy_rules and not written.service.affinity_s
        )

    def _rewrite_endpoints(self, old: _Written | None, new: _Written | None) -> None:
        """Write the chains of endpoints that differ."""
        before = dict.fromkeys(old.chosen.reachable if old else ())
        after = dict.fromkeys(new.chosen.reachable if new else ())
        if old is not None:
            for endpoint in before:
                if endpoint not in after:
                    self._drop_endpoint(old, endpoint)
        if new is not None:
            same_text = old is not None and old.large == new.large
            for endpoint in after:
                if not (same_text and endpoint in before):
                    self._add_endpoint(new, endpoint)
        self._size += ENDPOINT_RULES * (len(after) - len(before))

    def _add_endpoint(self, written: _Written, endpoint: str) -> None:
        name, protocol = written.service.key.text(), written.service.protocol
        chain = names.endpoint_chain(name, protocol, endpoint)
        text = "" if written.large else name
        self._endpoint_chains[chain] = EndpointChain(text, protocol, endpoint)

    def _drop_endpoint(self, written: _Written, endpoint: str) -> None:
        name, protocol = written.service.key.text(), written.service.protocol
        self._tables["nat"].gone[names.endpoint_chain(name, protocol, endpoint)] = None

    def _share(
        self, port: PortId, table: str, chain: str, before: list[str], after: list[str]
    ) -> Sequence[str]:
        """Replace a port's rules in a shared chain."""
        owners = self._owners.setdefault((table, chain), [])
        first = bisect_left(owners, port)
        owners[first : first + len(before)] = [port] * len(after)
        place = first + 1
        commands = []
        for number, rule in enumerate(after):
            text = rule.split(" ", 2)[2]
            if number >= len(before):
                commands.append(f"-I {chain} {place + number} {text}")
            elif rule != before[number]:
                commands.append(f"-R {chain} {place + number} {text}")
        return commands + [f"-D {chain} {place + len(after)}"] * (len(before) - len(after))

    def _few(self, port: PortId, old: _Written, chosen: Collection[str]) -> bool:
        """Add and remove single endpoints of many; False if there are more to come."""
        service, order = old.service, list(old.chosen.cluster)
        known = set(order)
        gone, new = sorted(known.difference(chosen)), sorted(set(chosen) - known)
        # New ones first, so that the chain never becomes empty.
        come = new[:CHANGES_PER_TEXT]
        leave = gone[: CHANGES_PER_TEXT - len(come)]
        if not (come or leave):
            return True
        builder = PortBuilder(self._node, large=old.large)
        name, text = service.key.text(), self._tables["nat"]
        chain = names.service_chain("SVC", name, service.protocol)
        # The balancing rules come last.
        first = 1 + self._node.masquerades
        for endpoint in come:
            order.insert(0, endpoint)
            new_rule = builder.balancing_spec(service, name, endpoint, len(order))
            self._inserts.append((chain, first, new_rule))
            self._add_endpoint(old, endpoint)
        for endpoint in leave:
            place = order.index(endpoint)
            if place:
                rule = builder.balancing_rule(service, name, order[0], len(order) - place)
                text.commands.append(f"-R {chain} {first + place} {rule}")
                order[place] = order[0]
            text.commands.append(f"-D {chain} {first}")
            del order[0]
            self._drop_endpoint(old, endpoint)
        self._size += (1 + ENDPOINT_RULES) * (len(come) - len(leave))
        self._changes += len(come) + len(leave)
        self._ports[port] = old._replace(chosen=Choice(order, (), True))
        return len(come) + len(leave) == len(new) + len(gone)


def arrange(order: Sequence[str], chosen: Collection[str]) -> list[str]:
    """The endpoints in the order of their rules, if the port had them in ``order`` before."""
    if len(chosen) <= MANY_ENDPOINTS:
        return sorted(chosen)
    if len(order) < MANY_ENDPOINTS:
        order = sorted(chosen)[:MANY_ENDPOINTS]
    known = set(order)
    found = [*sorted(set(chosen) - known, reverse=True), *order]
    gone = sorted(known.difference(chosen))
    if not gone:
        return found
    places = {endpoint: place for place, endpoint in enumerate(found)}
    for first, endpoint in enumerate(gone):
        # The first one fills the place.
        place = places[endpoint]
        found[place] = found[first]
        places[found[first]] = place
    return found[len(gone) :]


def by_chain(table: Table) -> dict[str, list[str]]:
    """The rules of each chain, also of those without."""
    found: dict[str, list[str]] = {chain: [] for chain in table.chains}
    for rule in table.rules:
        found.setdefault(rule.split(" ", 2)[1], []).append(rule)
    return found
