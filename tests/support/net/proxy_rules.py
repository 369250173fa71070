"""The complete rule set of kube-proxy, computed from scratch as a reference for its writer."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.agents.kubeproxy.core import names
from podwire.agents.kubeproxy.core.desired import choose_endpoints, common_rules, port_rules
from podwire.agents.kubeproxy.core.model import NO_BACKENDS, join_slices, read_slice
from podwire.agents.kubeproxy.core.ruleset import LARGE_CLUSTER_ENDPOINTS, Ruleset, Table

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.agents.kubeproxy.core.model import Backends, Key, ServicePort
    from podwire.agents.kubeproxy.core.ruleset import Jump, NodeConfig

# Of the common rules, those in these chains come after the rules of services.
_SERVICES_FIRST = (names.SERVICES, names.FORWARD)


def read_slices(slices: Iterable[dict[str, Any]], node_name: str) -> dict[Key, Backends]:
    """The endpoints of EndpointSlices by service port; later names win for the same address."""
    ordered = sorted(slices, key=lambda piece: str(piece["metadata"].get("name")))
    return join_slices(read_slice(piece, node_name) for piece in ordered)


def desired_ruleset(
    services: Iterable[ServicePort], endpoints: Mapping[Key, Backends], node: NodeConfig
) -> Ruleset:
    """All rules for a node, as the kube-proxy version of its era writes them."""
    ordered = sorted(services, key=lambda port: (port.key.text(node.behavior), port.protocol))
    known = [(service, endpoints.get(service.key, NO_BACKENDS)) for service in ordered]
    large = sum(len(backends) for _, backends in known) > LARGE_CLUSTER_ENDPOINTS
    common = common_rules(node)
    first, last = zip(*map(_divide, (common.filter, common.nat)), strict=True)
    node_ports = set()
    for service, backends in known:
        made = port_rules(service, choose_endpoints(service, backends, node), node, large=large)
        first[0].add(made.filter)
        first[1].add(made.nat)
        node_ports |= made.node_ports
    for table, rest in zip(first, last, strict=True):
        table.add(rest)
    return Ruleset(first[0], first[1], common.jumps, tuple(sorted(node_ports)))


def _divide(common: Table) -> tuple[Table, Table]:
    """What comes before and after the rules of services."""
    first, last = Table(dict(common.chains)), Table()
    for rule in common.rules:
        (last if rule.split(" ", 2)[1] in _SERVICES_FIRST else first).rules.append(rule)
    return first, last


def restore_text(
    rules: Ruleset,
    existing_nat_chains: Iterable[str] = (),
    missing_jumps: Iterable[Jump] = (),
) -> str:
    """Input of ``iptables-restore --noflush --counters``.

    Chains of deleted services are flushed and deleted.  ``missing_jumps`` are inserted one by
    one at the top of their chains, as upstream does.
    """
    stale = [
        chain
        for chain in existing_nat_chains
        if names.is_service_chain(chain) and chain not in rules.nat.chains
    ]
    missing = tuple(missing_jumps)
    lines: list[str] = []
    for name, table, gone in (("filter", rules.filter, []), ("nat", rules.nat, stale)):
        lines.append(f"*{name}")
        lines += [f":{chain} - [0:0]" for chain in (*table.chains, *gone)]
        lines += table.rules
        lines += [f"-I {j.source} {j.specification}" for j in missing if j.table == name]
        lines += [f"-X {chain}" for chain in gone]
        lines.append("COMMIT")
    return "\n".join(lines) + "\n"
