"""Compute what the kernel must contain from felix's state; pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.calico.felix.core.chains import (
    RAW_NOTES,
    TableRules,
    filter_table,
    mangle_table,
    nat_table,
    raw_table,
)
from podwire.agents.calico.felix.core.elsewhere import Selection
from podwire.agents.calico.felix.core.label_index import LabelIndex
from podwire.agents.calico.felix.core.names import set_name
from podwire.agents.calico.felix.core.network import Network, network_of
from podwire.agents.calico.felix.core.policy_rules import RequiredSets
from podwire.emulator.base.memo import Memo
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from podwire.agents.calico.felix.core.model import NetworkSet, State
    from podwire.agents.calico.resources.selector import Selector
    from podwire.emulator.net.steps import ChainNote


# A hash:net set does not support /0; its two halves have the same effect.
_HALVES: Final = {4: {"0.0.0.0/1", "128.0.0.0/1"}, 6: {"::/1", "8000::/1"}}


class WantedSet(NamedTuple):
    """One IP set: its type and its sorted members.

    ``Elsewhere`` adds the workloads of other nodes that match ``selection``, which is None for
    felix's fixed sets.
    """

    kind: str
    members: tuple[str, ...]
    selection: Selection | None = None


class Desired(NamedTuple):
    """Everything that felix programs into the kernel.

    ``notes`` describe each chain for traces; ``rejected`` lists resources that are not enforced.
    """

    tables: dict[str, TableRules]
    sets: dict[str, WantedSet]
    network: Network
    notes: dict[str, ChainNote]
    rejected: tuple[str, ...] = ()


def compute(state: State, memo: Memo | None = None) -> Desired:
    """Compute everything; equal states give equal results.

    With the ``memo`` of the previous call, unchanged policies, workloads and sets cost a look-up.
    """
    memo = memo or Memo()
    memo.start_run()
    wanted = RequiredSets(state.version)
    filter_rules, notes = filter_table(state, wanted, memo)
    tables = {
        "raw": raw_table(),
        "mangle": mangle_table(),
        "nat": nat_table(state),
        "filter": filter_rules,
    }
    sets = _sets(state, wanted, memo)
    return Desired(tables, sets, network_of(state), notes | RAW_NOTES, state.rejected)


def _sets(state: State, wanted: RequiredSets, memo: Memo) -> dict[str, WantedSet]:
    """The IP sets by name: felix's fixed ones, then those that policy rules use."""
    hosts = tuple(format_ip(ip) for ip in sorted({node.ip for node in state.nodes}))
    pools = sorted(state.pools, key=lambda pool: pool.cidr)
    sets = {
        "all-ipam-pools": WantedSet("hash:net", tuple(str(pool.cidr) for pool in pools)),
        "masq-ipam-pools": WantedSet(
            "hash:net", tuple(str(pool.cidr) for pool in pools if pool.nat_outgoing)
        ),
        "this-host": WantedSet(
            "hash:ip", tuple(format_ip(ip) for ip in sorted(set(state.host.addresses)))
        ),
    }
    if state.ipip_enabled:
        sets["all-hosts-net"] = WantedSet("hash:net", hosts)
    if state.vxlan_enabled:
        sets["all-vxlan-net"] = WantedSet("hash:net", hosts)
    named = {set_name(name, state.version): each for name, each in sets.items()}
    index = memo.call(
        "all", LabelIndex, state.endpoints if wanted.selectors or wanted.ports else ()
    )
    for name, selector in sorted(wanted.selectors.items()):
        named[name] = memo.call(name, _selected, index, selector, state.network_sets, state.version)
    for name, port in sorted(wanted.ports.items()):
        named[name] = memo.call(name, _ports, index, *port)
    return named


def _selected(
    index: LabelIndex, selector: Selector, network_sets: tuple[NetworkSet, ...], version: int
) -> WantedSet:
    """The addresses of selected endpoints and the networks of selected NetworkSets, sorted."""
    addresses = {ip for endpoint in index.matching(selector) for ip in endpoint.addresses}
    nets: set[str] = set()
    for each in network_sets:
        if selector.matches(each.labels):
            for net in each.nets:
                nets |= _HALVES[version] if net.endswith("/0") else {net}
    members = (*(format_ip(ip) for ip in sorted(addresses)), *sorted(nets))
    return WantedSet("hash:net", members, Selection(selector))


def _ports(index: LabelIndex, selector: Selector, protocol: str, port: str) -> WantedSet:
    found = {
        (ip, named.port)
        for endpoint in index.matching(selector)
        for named in endpoint.ports
        if (named.name, named.protocol) == (port, protocol)
        for ip in endpoint.addresses
    }
    members = tuple(f"{format_ip(ip)},{protocol}:{number}" for ip, number in sorted(found))
    return WantedSet("hash:ip,port", members, Selection(selector, protocol, port))
