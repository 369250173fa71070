"""The chains of the raw, mangle, nat and filter tables; pure.

A packet between two workloads of a node passes the sender's chain cali-fw-…, then the receiver's
cali-tw-….  Each checks conntrack, then the policies tier by tier, then the profiles, then
drops.  Source: felix/rules/{static,endpoints,dispatch,nat}.go of Calico 3.20 to 3.28.
"""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.calico.felix.core import names
from podwire.agents.calico.felix.core.model import (
    INTERFACE_PREFIX,
    IPIP_DEVICE,
    VXLAN_DEVICES,
)
from podwire.agents.calico.felix.core.policy_chains import (
    NotedChains,
    applied_policies,
    policy_chains,
)
from podwire.agents.calico.felix.core.policy_rules import RequiredSets, render_rules
from podwire.agents.calico.felix.core.rules import (
    ACCEPT,
    ACCEPT_MARK,
    ALL_MARKS,
    DROP,
    RETURN,
    SCRATCH_0,
    Chain,
    Rule,
    clear_mark,
    goto,
    jump,
    mark_clear,
    mark_set,
    set_mark,
)
from podwire.agents.calico.felix.core.tier_rules import tier_rules
from podwire.emulator.net.addr import Prefix, format_ip
from podwire.emulator.net.steps import ChainNote

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.agents.calico.felix.core.model import Endpoint, Policy, Profile, State
    from podwire.agents.calico.resources.tiers import Tier
    from podwire.emulator.base.memo import Memo

WORKLOADS = f"{INTERFACE_PREFIX}+"
_ACCEPTED = Rule(mark_set(ACCEPT_MARK), ACCEPT)
_HOST_POLICY = "Host endpoint policy accepted packet."
RAW_NOTES = {f"raw {names.PREROUTING}": ChainNote("a workload may send only from its own address")}
_UNKNOWN = Rule("", DROP, "Unknown interface")
# The ICMPv6 types of multicast listener and neighbour discovery that a workload may send.
_DISCOVERY = (130, 131, 132, 133, 135, 136)


class TableRules(NamedTuple):
    """One table: felix's own chains, and its rules in built-in chains.

    ``inserts`` are placed first in theirs (or last, see ChainInsertMode), ``appends`` always last.
    """

    chains: tuple[Chain, ...]
    inserts: tuple[Chain, ...]
    appends: tuple[Chain, ...] = ()


def _hook(chain: str, target: str) -> Chain:
    return Chain(chain, (Rule(action=jump(target)),))


def _masquerade(state: State) -> str:
    return "--jump MASQUERADE" + (" --random-fully" if state.settings.random_fully else "")


# Filter --------------------------------------------------------------------------------------


def _forward() -> Chain:
    return Chain(
        names.FORWARD,
        (
            # The accept bit is kept: chains of earlier tables may have set it.
            Rule(action=clear_mark(ALL_MARKS & ~ACCEPT_MARK)),
            Rule(mark_clear(ACCEPT_MARK), jump(names.FROM_HEP_FORWARD)),
            Rule(f"--in-interface {WORKLOADS}", jump(names.FROM_WORKLOAD)),
            Rule(f"--out-interface {WORKLOADS}", jump(names.TO_WORKLOAD)),
            Rule(action=jump(names.TO_HEP_FORWARD)),
            Rule(action=jump(names.CIDR_BLOCK)),
        ),
    )


def _input(state: State) -> Chain:
    rules: list[Rule] = []
    if state.ipip_enabled:
        hosts = names.set_name("all-hosts-net")
        rules += [
            Rule(
                f"-p 4 -m set --match-set {hosts} src -m addrtype --dst-type LOCAL",
                ACCEPT,
                "Allow IPIP packets from Calico hosts",
            ),
            Rule("-p 4", DROP, "Drop IPIP packets from non-Calico hosts"),
        ]
    if state.vxlan_enabled:
        port, hosts = state.settings.vxlan_port, names.set_name("all-vxlan-net", state.version)
        ours = f"-p 17 -m multiport --destination-ports {port}"
        rules += [
            Rule(
                f"{ours} -m set --match-set {hosts} src -m addrtype --dst-type LOCAL",
                ACCEPT,
                f"Allow IPv{state.version} VXLAN packets from allowed hosts",
            ),
            Rule(
                f"{ours} -m addrtype --dst-type LOCAL",
                DROP,
                f"Drop IPv{state.version} VXLAN packets from non-allowed hosts",
            ),
        ]
    return Chain(
        names.INPUT,
        (
            *rules,
            Rule(f"--in-interface {WORKLOADS}", goto(names.WORKLOAD_TO_HOST)),
            _ACCEPTED,
            Rule(action=clear_mark(ALL_MARKS)),
            Rule(action=jump(names.FROM_HOST)),
            Rule(mark_set(ACCEPT_MARK), ACCEPT, _HOST_POLICY),
        ),
    )


def _output(state: State) -> Chain:
    rules = [
        _ACCEPTED,
        # No policy applies from a node to its own workloads: the kubelet must reach them.
        Rule(f"--out-interface {WORKLOADS}", RETURN),
    ]
    if state.ipip_enabled:
        hosts = names.set_name("all-hosts-net")
        rules.append(
            Rule(
                f"-p 4 -m set --match-set {hosts} dst -m addrtype --src-type LOCAL",
                ACCEPT,
                "Allow IPIP packets to other Calico hosts",
            )
        )
    if state.vxlan_enabled:
        hosts = names.set_name("all-vxlan-net", state.version)
        rules.append(
            Rule(
                f"-p 17 -m multiport --destination-ports {state.settings.vxlan_port} "
                f"-m addrtype --src-type LOCAL -m set --match-set {hosts} dst",
                ACCEPT,
                f"Allow IPv{state.version} VXLAN packets to other allowed hosts",
            )
        )
    return Chain(
        names.OUTPUT,
        (
            *rules,
            Rule(action=clear_mark(ALL_MARKS)),
            # After destination NAT the output device can change: mangle POSTROUTING checks these
            # packets.
            Rule("-m conntrack ! --ctstate DNAT", jump(names.TO_HOST)),
            Rule(mark_set(ACCEPT_MARK), ACCEPT, _HOST_POLICY),
        ),
    )


def _workload_to_host(state: State) -> Chain:
    action = f"--jump {state.settings.endpoint_to_host}"
    # No policy may keep a workload from finding its gateway.
    types = _DISCOVERY if state.version == 6 else ()
    return Chain(
        names.WORKLOAD_TO_HOST,
        (
            *(Rule(f"-p 58 -m icmp6 --icmpv6-type {each}", ACCEPT) for each in types),
            Rule(action=jump(names.FROM_WORKLOAD)),
            Rule(action=action, comment="Configured DefaultEndpointToHostAction"),
        ),
    )


def filter_table(
    state: State, sets: RequiredSets, memo: Memo
) -> tuple[TableRules, dict[str, ChainNote]]:
    """The filter table: chains of policies, profiles and workloads, and the dispatch to them.

    The notes name the policy, profile or workload of each chain, for traces.
    """
    locals_, settings = state.local_endpoints(), state.settings
    used, by_device = applied_policies(state, memo)
    profile_names = dict.fromkeys(name for each in locals_ for name in each.profiles)
    by_name = {profile.name: profile for profile in state.profiles}
    chains = [_forward(), _input(state), _workload_to_host(state), _output(state)]
    chains += [
        Chain(name)
        for name in (
            *(names.FROM_HEP_FORWARD, names.TO_HEP_FORWARD, names.FROM_HOST, names.TO_HOST),
            names.CIDR_BLOCK,
        )
    ]
    noted = NotedChains(chains, {})
    for policy in used:
        both, its_sets = memo.call(
            policy.name, policy_chains, policy, settings.log_prefix, state.version
        )
        noted.extend(both)
        sets.selectors |= its_sets.selectors
        sets.ports |= its_sets.ports
    for name in profile_names:
        noted.extend(_profile_chains(name, by_name.get(name), sets, settings.log_prefix))
    for endpoint in locals_:
        device = endpoint.interface
        noted.extend(
            memo.call(
                device,
                _endpoint_chains,
                endpoint,
                by_device[device],
                state.tiers,
                settings.vxlan_port,
            )
        )
    interfaces = [each.interface for each in locals_]
    chains += dispatch(
        names.FROM_WORKLOAD, interfaces, lambda dev: f"--in-interface {dev}", names.FROM_ENDPOINT
    )
    chains += dispatch(
        names.TO_WORKLOAD, interfaces, lambda dev: f"--out-interface {dev}", names.TO_ENDPOINT
    )
    table = TableRules(
        tuple(chains),
        (
            _hook("INPUT", names.INPUT),
            _hook("FORWARD", names.FORWARD),
            _hook("OUTPUT", names.OUTPUT),
        ),
        (
            Chain(
                "FORWARD",
                (
                    Rule(mark_set(ACCEPT_MARK), ACCEPT, "Policy explicitly accepted packet."),
                    # Signals to mangle POSTROUTING that the packet was forwarded.
                    Rule(action=set_mark(ACCEPT_MARK)),
                ),
            ),
        ),
    )
    return table, noted.notes


def _profile_chains(
    name: str, profile: Profile | None, sets: RequiredSets, log_prefix: str
) -> NotedChains:
    """The chains of a profile; they are empty, and so allow nothing, if it does not exist."""
    both = NotedChains([], {})
    for prefix, word, rules in (
        (names.PROFILE_IN, "ingress", profile.ingress if profile is not None else ()),
        (names.PROFILE_OUT, "egress", profile.egress if profile is not None else ()),
    ):
        chain = Chain(names.limited(prefix, name), render_rules(rules, sets, log_prefix))
        both.add(chain, ChainNote(f"profile {name}, {word}"))
    return both


def _endpoint_chains(
    endpoint: Endpoint, selecting: Sequence[Policy], tiers: Sequence[Tier], vxlan_port: int
) -> NotedChains:
    """The chains of a workload, which consult the policies that select it."""
    both = NotedChains([], {})
    for kind in ("Ingress", "Egress"):
        policies = [policy for policy in selecting if kind in policy.types]
        consulted = tuple(policy.name for policy in policies)
        text = f"workload {endpoint.namespace}/{endpoint.workload}, {kind.lower()}"
        if consulted:
            text += f"; policies {', '.join(consulted)}"
        chain = _endpoint_chain(endpoint, policies, tiers, vxlan_port, inbound=kind == "Ingress")
        both.add(chain, ChainNote(text, policies=consulted))
    return both


def _endpoint_chain(
    endpoint: Endpoint,
    policies: Sequence[Policy],
    tiers: Sequence[Tier],
    vxlan_port: int,
    *,
    inbound: bool,
) -> Chain:
    prefix = names.TO_ENDPOINT if inbound else names.FROM_ENDPOINT
    policy_prefix = names.POLICY_IN if inbound else names.POLICY_OUT
    profile_prefix = names.PROFILE_IN if inbound else names.PROFILE_OUT
    rules = [
        Rule("-m conntrack --ctstate RELATED,ESTABLISHED", ACCEPT),
        Rule("-m conntrack --ctstate INVALID", DROP),
        Rule(action=clear_mark(ACCEPT_MARK)),
    ]
    if not inbound:
        # A workload's own tunnel would bypass the policies.
        rules += [
            Rule(
                f"-p 17 -m multiport --destination-ports {vxlan_port}",
                DROP,
                "Drop VXLAN encapped packets originating in workloads",
            ),
            Rule("-p 4", DROP, "Drop IPinIP encapped packets originating in workloads"),
        ]
    rules += tier_rules(tiers, policies, policy_prefix)
    for profile in endpoint.profiles:
        rules += [
            Rule(action=jump(names.limited(profile_prefix, profile))),
            Rule(mark_set(ACCEPT_MARK), RETURN, "Return if profile accepted"),
        ]
    rules.append(Rule("", DROP, "Drop if no profiles matched"))
    return Chain(names.limited(prefix, endpoint.interface), tuple(rules))


def dispatch(
    root: str, interfaces: Sequence[str], match: Callable[[str], str], prefix: str
) -> list[Chain]:
    """Chains that jump from a device's name to its endpoint's chain, by its first characters."""
    ordered = sorted(dict.fromkeys(interfaces))
    common = _common_start(ordered)
    groups: dict[str, list[str]] = {}
    for name in ordered:
        groups.setdefault(name[: len(common) + 1], []).append(name)
    chains: list[Chain] = []
    rules: list[Rule] = []
    for start, members in groups.items():
        if len(members) == 1:
            name = members[0]
            rules.append(Rule(match(name), goto(names.limited(prefix, name))))
            continue
        child = f"{root}-{start[len(common) :]}"
        # A goto does not return here, so the child ends with the same rule as the root.
        rules.append(Rule(match(f"{start}+"), goto(child)))
        chains.append(
            Chain(
                child,
                (
                    *(Rule(match(each), goto(names.limited(prefix, each))) for each in members),
                    _UNKNOWN,
                ),
            )
        )
    return [*chains, Chain(root, (*rules, _UNKNOWN))]


def _common_start(ordered: Sequence[str]) -> str:
    """The common prefix of sorted names."""
    if not ordered:
        return ""
    first, last = ordered[0], ordered[-1]
    size = 0
    while size < min(len(first), len(last)) and first[size] == last[size]:
        size += 1
    return first[:size]


# The other tables ----------------------------------------------------------------------------


def nat_table(state: State) -> TableRules:
    """The nat table: masquerading of pods' traffic to outside the pools, floating IPs, tunnels."""
    masquerade = _masquerade(state)
    outgoing: tuple[Rule, ...] = ()
    if any(pool.nat_outgoing for pool in state.pools):
        ours = names.set_name("masq-ipam-pools", state.version)
        every = names.set_name("all-ipam-pools", state.version)
        match = f"-m set --match-set {ours} src -m set ! --match-set {every} dst"
        outgoing = (Rule(match, masquerade),)
    nats = sorted({pair for each in state.local_endpoints() for pair in each.nats})
    dnat = tuple(
        Rule(
            f"--destination {Prefix.single(external)}",
            f"--jump DNAT --to-destination {format_ip(internal)}",
        )
        for external, internal in nats
    )
    own = {internal: external for external, internal in reversed(nats)}
    snat = tuple(
        Rule(
            f"--destination {Prefix.single(internal)} --source {Prefix.single(internal)}",
            f"--jump SNAT --to-source {format_ip(own[internal])}"
            + (" --random-fully" if state.settings.random_fully else ""),
        )
        for internal in sorted(own)
    )
    post = [Rule(action=jump(names.FIP_SNAT)), Rule(action=jump(names.NAT_OUTGOING))]
    me = state.this_node()
    tunnels = []
    if state.ipip_enabled and me is not None and me.ipip_address:
        tunnels.append(IPIP_DEVICE)
    if state.vxlan_enabled and me is not None and me.vxlan_address:
        tunnels.append(VXLAN_DEVICES[state.version])
    # Packets that leave through a tunnel with another address of this node as source get the
    # tunnel's address, so that replies return through it.  That happens when the destination of a
    # service is translated after the source was chosen.
    post += [
        Rule(
            f"--out-interface {tunnel} -m addrtype ! --src-type LOCAL --limit-iface-out "
            "-m addrtype --src-type LOCAL",
            masquerade,
        )
        for tunnel in tunnels
    ]
    to_dnat = (Rule(action=jump(names.FIP_DNAT)),)
    return TableRules(
        (
            Chain(names.PREROUTING, to_dnat),
            Chain(names.POSTROUTING, tuple(post)),
            Chain(names.OUTPUT, to_dnat),
            Chain(names.NAT_OUTGOING, outgoing),
            Chain(names.FIP_DNAT, dnat),
            Chain(names.FIP_SNAT, snat),
        ),
        (
            _hook("PREROUTING", names.PREROUTING),
            _hook("POSTROUTING", names.POSTROUTING),
            _hook("OUTPUT", names.OUTPUT),
        ),
    )


@functools.cache
def raw_table() -> TableRules:
    """The raw table: drops packets of workloads with a spoofed source address."""
    return TableRules(
        (
            Chain(
                names.PREROUTING,
                (
                    Rule(action=clear_mark(ALL_MARKS)),
                    Rule(f"--in-interface {WORKLOADS}", set_mark(SCRATCH_0)),
                    Rule(f"{mark_set(SCRATCH_0)} -m rpfilter --invert --validmark", DROP),
                    Rule(mark_clear(SCRATCH_0), jump(names.FROM_HOST)),
                    _ACCEPTED,
                ),
            ),
            Chain(
                names.OUTPUT,
                (Rule(action=clear_mark(ALL_MARKS)), Rule(action=jump(names.TO_HOST)), _ACCEPTED),
            ),
            Chain(names.FROM_HOST),
            Chain(names.TO_HOST),
        ),
        (_hook("PREROUTING", names.PREROUTING), _hook("OUTPUT", names.OUTPUT)),
    )


@functools.cache
def mangle_table() -> TableRules:
    """The mangle table, for preDNAT policies of host endpoints, of which there are none here."""
    return TableRules(
        (
            Chain(
                names.PREROUTING,
                (
                    Rule("-m conntrack --ctstate RELATED,ESTABLISHED", ACCEPT),
                    _ACCEPTED,
                    Rule(action=jump(names.FROM_HOST)),
                    Rule(mark_set(ACCEPT_MARK), ACCEPT, _HOST_POLICY),
                ),
            ),
            Chain(
                names.POSTROUTING,
                (
                    Rule(mark_set(ACCEPT_MARK), RETURN),
                    Rule(action=clear_mark(ALL_MARKS)),
                    Rule("-m conntrack --ctstate DNAT", jump(names.TO_HOST)),
                    Rule(mark_set(ACCEPT_MARK), RETURN, _HOST_POLICY),
                ),
            ),
            Chain(names.FROM_HOST),
            Chain(names.TO_HOST),
        ),
        (_hook("PREROUTING", names.PREROUTING), _hook("POSTROUTING", names.POSTROUTING)),
    )
