"""kube-proxy in iptables mode: applies the rules that ``core/writer.py`` writes."""

from __future__ import annotations

import operator
from typing import TYPE_CHECKING, Final

from podwire.agents.kubeproxy.core.model import Backends, Endpoint, Key, ServicePort, Wanted
from podwire.agents.kubeproxy.core.names import (
    CANARY,
    ENDPOINT_PREFIX,
    MARK_MASQ,
    SERVICE_PREFIXES,
    is_service_chain,
    service_chain,
)
from podwire.agents.kubeproxy.core.ruleset import missing_jumps
from podwire.agents.kubeproxy.core.writer import Writer
from podwire.agents.kubeproxy.proxier import Proxier
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.net.faults import KUBE_PROXY
from podwire.emulator.net.stack.netfilter.lazy import ChainSource, EndpointChains

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterator, Sequence

    from podwire.agents.kubeproxy.core.model import PortId
    from podwire.agents.kubeproxy.core.ruleset import Jump, NodeConfig, NodePort
    from podwire.agents.kubeproxy.core.writer import EndpointChain, LazyPort
    from podwire.agents.kubeproxy.proxier import NodeNamespace
    from podwire.emulator.host.control.wants import Wants
    from podwire.emulator.net.stack.netfilter.rules import Rule, RuleSpec

# The ports of the Services that every cluster has.
FIRST_PORTS: Final = (("tcp", 443), ("udp", 53), ("tcp", 53))

# The empty chains by which upstream notices that a table was flushed.
CANARIES: Final = "".join(
    f"*{table}\n:{CANARY} - [0:0]\nCOMMIT\n" for table in ("mangle", "nat", "filter")
)

# A text of up to so many characters is applied in less than a millisecond: packets can wait.
SHORT_TEXT: Final = 2000
# Ports whose changes may wait for a packet, which then waits for them: some 10 ms.
MAX_WAITING: Final = 20


def first_rules(node: NodeConfig) -> Sequence[str]:
    """The rule files of a node in a cluster that has only the API server's and DNS's Services."""
    writer = Writer(node)
    writer.begin(())
    prefix = "fd00::" if ":" in node.node_ip else "127.0.0."
    for protocol, port in FIRST_PORTS:
        key = Key("default", "first", f"{protocol}-{port}")
        service = ServicePort(key, protocol, f"{prefix}2", port)
        wanted = Wanted(service, Backends.of([Endpoint(f"{prefix}3", port)]))
        writer.put((key.text(node.behavior), protocol), wanted)
    _, endpoints, _, texts = writer.take(writer.jumps)
    return [*texts, *("\n".join(chain.write()) for chain in endpoints.values())]


def _source(one: EndpointChain) -> ChainSource:
    """Return an endpoint's lazy chain; those of a protocol differ only in addresses and names."""
    return ChainSource(one.protocol, one.write)


def _endpoint_chains(port: LazyPort) -> EndpointChains:
    def write() -> tuple[dict[str, ChainSource], list[str], list[RuleSpec]]:
        chains, first, rules = port.write()
        return {name: _source(one) for name, one in chains.items()}, first, rules

    like = _source(port.chain_of(port.endpoints[0]))
    jumps = (MARK_MASQ,) * port.node.masquerades
    return EndpointChains(jumps, len(port.endpoints), ENDPOINT_PREFIX, like, write)


class IptablesProxier(Proxier):
    """Updates the tables ``nat`` and ``filter``."""

    def __init__(self, namespace: NodeNamespace, node: NodeConfig) -> None:
        super().__init__(namespace, node)
        if node.serves_localhost:
            # Needed for node ports on 127.0.0.1; KUBE-FIREWALL drops other packets to 127.0.0.0/8.
            namespace.sysctl["net.ipv4.conf.all.route_localnet"] = 1
        # The rules of built-in chains that had all jumps; a change makes a new list.
        self._jumps_seen: list[list[Rule] | None] = []
        # None if it is unknown what the tables have.
        self._writer: Writer | None = None

    @property
    def node_ports(self) -> tuple[NodePort, ...]:
        """See ``Proxier``."""
        return self._writer.node_ports if self._writer is not None else ()

    def wants(self) -> Wants:
        """See ``Proxier``."""
        from podwire.emulator.host.control.wants import WantedChain, Wants, restart_command

        writer, chains = self._writer, []
        if writer is not None:
            sizes = writer.common_sizes().items()
            chains = [WantedChain(table, name, size) for (table, name), size in sizes]
            chains += [
                WantedChain(jump.table, jump.source, texts=[jump.specification])
                for jump in writer.jumps
            ]
            chains.append(WantedChain("nat", "KUBE-SVC-*", writer.size, prefixes=SERVICE_PREFIXES))
        chains = [chain._replace(version=self.version) for chain in chains]
        return Wants(KUBE_PROXY, restart_command(KUBE_PROXY), chains=chains)

    def _forget(self) -> None:
        self._writer = None

    def _write(self, *, complete: bool) -> Generator[None, None, list[PortId]]:
        self._netfilter.postpone(None)
        writer, self._writer = self._writer, None
        node = self._node
        if writer is None or self._lost_chains(writer, complete=complete):
            writer = Writer(node)
            if not node.behavior.has_legacy_rules:
                yield from self._netfilter.restore_in_steps(CANARIES)
            nat = self._netfilter.tables.get("nat")
            old = [*filter(is_service_chain, nat.chains if nat is not None else ())]
            writer.begin(old)
            if not old:
                # No packet misses the rules of a service in between.
                yield from self._apply(writer)
            self._changed |= dict.fromkeys(self._wanted)
        changed = self._take_changed()
        # After an exception, the next attempt rewrites everything.
        for port in changed:
            while not writer.put(port, self._wanted.get(port), is_pending=self._is_pending(port)):
                yield from self._apply(writer)
            if writer.is_full():
                yield from self._apply(writer)
        yield from self._apply(writer)
        if node is self._node:  # it may have another zone by now
            self._writer = writer
        return changed

    def postpone(self, failed: Callable[[PodwireError], None]) -> bool:
        """See ``Proxier``."""
        writer, changed = self._writer, self._changed
        if writer is None or len(changed) > MAX_WAITING:
            return False
        for port in changed:
            if not writer.can_wait(port, self._wanted.get(port), is_pending=self._is_pending(port)):
                return False

        def write() -> None:
            try:
                for _ in self.steps(complete=False):
                    pass
            except PodwireError as error:
                failed(error)

        if changed:
            self._netfilter.postpone(write)
        return True

    def _is_pending(self, port: PortId) -> bool:
        """Whether the endpoints of a port have no rules yet."""
        nat, chain = self._netfilter.made_tables["nat"], service_chain("SVC", *port)
        return chain in nat.pending or chain not in nat.present

    def _apply(self, writer: Writer) -> Iterator[None]:
        ports, endpoints, inserts, texts = writer.take(self._missing_jumps(writer))
        for chain, lazy in ports.items():
            if lazy is None:
                self._netfilter.tables["nat"].materialize(chain)
            else:
                self._netfilter.make_service_chain("nat", chain, _endpoint_chains(lazy))
        self._netfilter.make_chains("nat", {name: _source(one) for name, one in endpoints.items()})
        if inserts:
            self._netfilter.insert("nat", inserts)
            yield
        for text in texts:
            yield from self._netfilter.restore_in_steps(text)
            if len(text) > SHORT_TEXT:
                yield

    def _missing_jumps(self, writer: Writer) -> tuple[Jump, ...]:
        """The jumps that others have deleted, read only in chains that have changed."""
        tables = self._netfilter.tables
        now = [tables[table].present[chain].rules if table in tables else None
               for table, chain in writer.places]  # fmt: skip
        if self._jumps_seen and all(map(operator.is_, now, self._jumps_seen, strict=False)):
            return ()
        missing = missing_jumps(writer.jumps, self._read_chain)
        self._jumps_seen = [] if missing else now
        return missing

    def _lost_chains(self, writer: Writer, *, complete: bool) -> bool:
        """True if others have deleted or flushed chains, for example with ``iptables -F``."""
        tables = self._netfilter.tables
        for (name, chain), size in writer.common_sizes().items():
            if name not in tables or chain not in tables[name].present:
                return True
            if len(tables[name].present[chain].rules) != size:
                return True
        if not complete:
            return False
        own = (chain for name, chain in tables["nat"].present.items() if is_service_chain(name))
        return sum(chain.size for chain in own) != writer.size

    def _read_chain(self, table: str, chain: str) -> list[str]:
        found = self._netfilter.tables.get(table)
        if found is None or chain not in found.present:
            return []
        return [rule.spec.save() for rule in found.present[chain].rules]
