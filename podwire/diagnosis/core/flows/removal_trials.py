"""Decides whether a remedy may delete what a user has configured.

A route, rule or address that no daemon wants may be the fault, or may be a user's VPN that merely
lies on a lost packet's path.  The state does not show which, and deleting the latter breaks more.

So the nodes walk flows as they are, and again as if the remedy's commands had run.  The remedy
stays if a failing flow then gets further, and no working one fails.  Besides the flows of
``flow_plan``, those for which a user may have made the configuration are walked: to added addresses
from other machines, to servers that are bound to such an address, and to machines outside the
cluster.

A packet gets further if it passes the rule that has dropped it, so equal rules go with that one.
The undo of a replaced route is walked with its command suspended.

No walk can show that the hosts behind a VPN still work, because they are not emulated.  So what
also serves such destinations is never deleted; the exceptions of ``overlaps.py`` are tried instead.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import chain, islice
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.datapath.user_addresses import is_of_cluster
from podwire.diagnosis.core.diffs.remedies import without_command
from podwire.diagnosis.core.flows.flow_plan import ends_of, planned_flows
from podwire.diagnosis.core.flows.overlaps import first_overlap, lost_subnets
from podwire.diagnosis.core.model.attempt import Effect, Flow
from podwire.diagnosis.core.model.families import version_of
from podwire.diagnosis.core.model.finding import Removal, remedy_in, removing
from podwire.diagnosis.core.model.obstacle import listed
from podwire.diagnosis.core.packets.journey import with_port
from podwire.diagnosis.core.services.addresses import is_within
from podwire.diagnosis.core.views.places import (
    deletion_commands,
    machine_with,
    place_with,
    places,
)
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.net.addr import parse_address

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.diagnosis.core.views.places import NetworkNamespace

# The remedies of one diagnosis that are tried; each costs a walk.
MAX_REMOVALS: Final = 16
# For one remedy: the planned flows, and as many for the user's own purposes.
MAX_FLOWS: Final = 256
# The equal copies of a dropping rule that a remedy deletes with it; each costs a walk.
MAX_COPIES: Final = 8
# For one added address: the remote clients, and the sockets to which they connect.
MAX_CLIENTS: Final = 8
MAX_PORTS: Final = 4


def flows_to_try(removal: Removal, lost: Sequence[Flow], evidence: Evidence) -> list[Flow]:
    """Return the flows that a removal may repair or break, beginning with those that are lost."""
    machines = {deletion.node for deletion in removal.deletions}
    evidence = evidence.origin or evidence
    views = [evidence.of_version(version) for version in evidence.versions]
    of_user = chain.from_iterable(_users_flows(machines, view) for view in views)
    flows = list(islice(of_user, MAX_FLOWS))
    if removal.needs_reaction:
        # The cluster's own flows, and those of a contested address, depend on the reaction.
        words = {word.partition("/")[0] for each in removal.deletions for word in each.command}
        return [flow for flow in flows if words.isdisjoint((flow.source, flow.address))]

    def is_remote(flow: Flow) -> bool:
        return machines.isdisjoint((flow.node, machine_with(evidence, flow.address)))

    planned = sorted(planned_flows(evidence), key=is_remote)
    near = [flow for flow in planned if not is_remote(flow)]
    # An even sample has flows of each kind.
    sample = near[:: len(near) // MAX_FLOWS + 1] if len(near) > MAX_FLOWS else planned[:MAX_FLOWS]
    return list(dict.fromkeys((*lost, *flows, *sample)))


def _users_flows(machines: set[str], evidence: Evidence) -> Iterator[Flow]:
    """Yield the flows beyond the plan that may depend on the configuration of some machines."""
    ends = ends_of(evidence)
    one_pod_each = {pod.node: pod for pod in ends.pods}.values()
    clients = [*ends.nodes, *ends.outside, *one_pod_each]
    clients.sort(key=lambda client: client.node not in machines)
    owners = [place for place in places(evidence) if place.added_addresses]
    for place in sorted(owners, key=lambda place: place.node not in machines):
        local = [client for client in clients if client.node == place.node]
        others = [client for client in clients if client.node != place.node]
        for address in place.added_addresses:
            if is_of_cluster(address, evidence):
                continue
            remote = [e for e in others if _may_use(e.node, address, evidence)][:MAX_CLIENTS]
            yield from _to_servers(place, address, (address,), local)
            yield from _to_servers(place, address, (address, "0.0.0.0", "::"), remote)
            yield from (Flow(*client, address, 0, "icmp") for client in remote)
    for client in (each for each in clients if each.node in machines):
        for other in (*ends.outside, *ends.nodes[:MAX_CLIENTS]):
            if other.node != client.node:
                yield Flow(*client, other.source, 0, "icmp")


def _may_use(machine: str, address: str, evidence: Evidence) -> bool:
    """Return whether a machine is meant to reach an address; in the pod range, if routed there."""
    if not is_within(address, evidence.pod_cidr):
        return True
    deviations = evidence.nodes[machine]["namespaces"][0]["deviations"]
    of_user = (each for each in deviations if each["kind"] in ("foreign-route", "foreign-address"))
    return any(is_within(address, each["subject"]) for each in of_user)


def _to_servers(
    place: NetworkNamespace, address: str, bound: Sequence[str], clients: Sequence[tuple[str, str]]
) -> Iterator[Flow]:
    """Connect clients with the sockets of a namespace that are bound to one of some addresses."""
    listeners = [each for each in place.state["listeners"] if each["address"] in bound]
    for listener in listeners[:MAX_PORTS]:
        for node, source in clients:
            if listener["protocol"] == "tcp":
                yield Flow(node, source, address, listener["port"], "tcp")
            elif listener["address"] == address:
                yield Flow(node, source, address, listener["port"], "udp")


def objection(
    plan: Removal, effects: Mapping[Flow, Effect], goals: Collection[Flow], evidence: Evidence
) -> str:
    """Return why the ``effects`` of a trial forbid its commands; "" if they allow them.

    If there are ``goals``, one of them must get further, or a flow between machines, after which
    daemons may restore the routes that the goals lack.
    """
    for flow, effect in effects.items():
        if effect is Effect.BREAKS:
            client = place_with(evidence, flow.source) or flow.node
            target = with_port(flow.address, flow.port)
            reason = f"the working connection from {client} to {target} would fail"
            return f"{reason}; change it so that both work"
    if plan.is_of_drop:
        return ""  # the packet then passes the rule, even if no walk can show it
    if Effect.UNKNOWN in effects.values():
        return "not all connections that may need it could be checked"
    helped = [flow for flow, effect in effects.items() if effect >= Effect.FURTHER]
    if goals:
        helped = [flow for flow in helped if flow in goals or _is_between_machines(flow, evidence)]
    if plan.needs_reaction or helped:
        return ""
    return "no failing connection was seen to get further"


def _is_between_machines(flow: Flow, evidence: Evidence) -> bool:
    machines = evidence.of_version(version_of(flow.address)).topology.by_address
    return all(parse_address(each) in machines for each in (flow.source, flow.address))


def judged(
    finding: Finding, removal: Removal, plan: Removal | None, objection: str, evidence: Evidence
) -> Finding:
    """Apply the result of a trial to a finding's remedy; ``plan`` is the ``narrowed`` removal."""
    if kept := first_overlap(removal, evidence):
        deletion, overlap = kept
        ranges = listed(overlap.diverted, "ranges")
        if plan is None or objection:
            reason = f"it serves {overlap.serves}, where hosts of yours may be"
            if ranges:
                reason += f". That overlaps {ranges}; change one of them"
            return without_command(finding, Removal((deletion,)), reason)
        commands = deletion_commands(plan.deletions, evidence)
        advice = f"Keep it for {overlap.serves}, and add an exception for {ranges}"
        return removing(replace(finding, remedy=Remedy(advice, *commands)), None)
    if objection:
        return without_command(finding, removal, objection)
    remedy = remedy_in(finding)
    if plan and (copies := plan.deletions[len(removal.deletions) :]):
        remedy = remedy.with_commands(*remedy.commands, *deletion_commands(copies, evidence))
    if subnets := lost_subnets(removal, evidence):
        lost = listed(subnets, "subnets")
        remedy = remedy.with_advice(f"{remedy.advice}, which removes the subnet {lost}")
    return removing(replace(finding, remedy=remedy), None)
