"""What a command prints when its cluster is up."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING

from podwire.agents.networks import WITHOUT_RELAYS
from podwire.emulator.base.commands import needs_name
from podwire.emulator.base.text.phrases import counted, listed

if TYPE_CHECKING:
    from podwire.cluster.spec.cluster_file import ClusterSpec
    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.cluster.supervisor.lifetime import Lifetime
    from podwire.emulator.host.control.supervisor_messages import ComponentStatus


def warn_about_daemons(plan: ClusterPlan, nodes: list[ComponentStatus]) -> None:
    """Print the nodes' problems: a cluster starts even if system pods fail, to allow a repair."""
    if plan.spec.system_pods:
        from podwire.cli.lifecycle.health import warn_about_nodes

        warn_about_nodes(
            [node.copy() for node in nodes], are_grouped=not plan.spec.installs_network
        )


def _shape(spec: ClusterSpec) -> str:
    """Return a text such as "4 nodes in 2 racks, 5 routers and 1 client"."""
    sizes = {"node": len(spec.nodes), "router": len(spec.routers), "client": len(spec.clients)}
    parts = [counted(count, word) for word, count in sizes.items() if count] or ["0 nodes"]
    if spec.fabric is not None and spec.fabric.layout.racks:
        parts[0] += f" in {counted(len(spec.fabric.layout.racks), 'rack')}"
    if spec.graph is not None:
        parts[0] += f" with {counted(spec.graph.link_count, 'link')}"
    family = {"dual": " (dual stack)", "ipv6": " (IPv6)"}.get(spec.ip_family, "")
    return listed(parts) + family


def graph_note(spec: ClusterSpec) -> str:
    """State which pods cannot reach each other because of the topology."""
    graph = spec.graph
    if graph is None:
        return ""
    notes = []
    if spec.network.name in WITHOUT_RELAYS and any(map(graph.unlinked_from, graph.names)):
        notes.append(
            f"{spec.network.name} does not relay packets, so pods reach only those of neighboring "
            "nodes, which also limits\nServices and DNS. --network gossip uses every path."
        )
    if unreachable := graph.unreachable_from(graph.names[0]):
        notes.append(
            f"The topology is not connected: {graph.names[0]} has no path to "
            f"{listed(sorted(unreachable), 3)}."
        )
    return "\n".join(notes)


def _router_steps(plan: ClusterPlan, name: str) -> str:
    """Suggest commands for the first router, and for the first link between it and another."""
    steps = [
        f"podwire shell{name} {router.name}   # bgp: false; add its routes with 'ip route add'"
        for router in plan.spec.routers
        if not router.speaks_bgp
    ][:1]
    for router in [each for each in plan.spec.routers if each.speaks_bgp][:1]:
        steps.append(f"podwire exec{name} {router.name} -- birdc show protocols")
        ends = (end for each in router.interfaces for end, _ in plan.topology.ports[each.segment])
        peers = [end.name for end in ends if end.kind == "router" and end.name != router.name]
        steps += [
            f"podwire cut{name} {router.name} {peer}   # and 'podwire heal{name}' restores the link"
            for peer in peers[:1]
        ]
    return "".join(f"  {step}\n" for step in steps)


def next_steps(
    plan: ClusterPlan, lifetime: Lifetime, took_s: float, *, is_resumed: bool = False
) -> str:
    from podwire.cluster.client import kubectl_lookup

    name = f" --name {plan.spec.name}" if needs_name(plan.spec.name) else ""
    network = plan.spec.network
    on_node = hints = joining = ""
    ip = "ip" if plan.spec.families == (4,) else "ip -6"
    for first in plan.nodes[:1]:
        on_node = (
            f"  curl http://{first.host}:<nodePort>\n"
            f"  podwire exec{name} {first.spec.name} -- {ip} route\n"
        )
        hints = "".join(f"  {line}\n" for line in network.hints(plan.network_status(first)))
    if plan.member is not None and plan.member.is_first:
        from podwire.cli.machines.listen_options import how_to_join

        joining = how_to_join(plan.member, name)
    advice = kubectl_lookup.advice()
    kubectl = "kubectl" if advice is None else f"podwire kubectl{name}"
    installation = ""
    # If a resumed cluster still lacks its network, ``warn_about_daemons`` says so.
    for each in () if plan.spec.installs_network or is_resumed else plan.spec.possible_networks:
        if each.manifest is not None:
            comment = f"or {each.name} instead" if installation else "makes the nodes Ready"
            installation += f"  {kubectl} apply -f {each.manifest.url}   # {comment}\n"
            for _, *arguments in each.adapt_manifest(each.pod_cidr):
                installation += f"  {kubectl} {shlex.join(arguments)}\n"
    texts = (joining, graph_note(plan.spec), advice, lifetime.description())
    notes = "".join(f"\n{note}\n" for note in texts if note)
    result = f"Cluster {plan.spec.name!r} is up"
    if plan.member is not None and not plan.member.is_first:
        result = f"Machine {plan.member.name!r} has joined cluster {plan.spec.name!r}"
    return (
        f"{result}: {_shape(plan.spec)} in {took_s:.2f} s.\n\n"
        f'  eval "$(podwire env{name})"\n'
        f"  {kubectl} get nodes -o wide\n"
        f"{installation}"
        f"  {kubectl} create deployment web --image=nginx --replicas=3\n"
        f"  {kubectl} expose deployment web --port=80 --type=NodePort\n"
        f"{on_node}"
        f"  etcdctl get --prefix {network.etcd_prefix}\n"
        f"{hints}{_router_steps(plan, name)}"
        f"  podwire ui{name}   # opens a live map of the network\n"
        f"  podwire stop{name}   # and 'podwire start{name}' resumes it\n"
        f"  podwire down{name}   # deletes it with its volumes\n{notes}"
    )
