"""What a command prints when its cluster is up."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from podwire.emulator.cluster.spec.plan import ClusterPlan
    from podwire.emulator.cluster.supervisor.lifetime import Lifetime
    from podwire.emulator.host.control.supervisor_messages import ComponentStatus


def warn_about_daemons(plan: ClusterPlan, nodes: list[ComponentStatus]) -> None:
    """A cluster starts even if its system pods do not, so that the user can repair them."""
    if plan.spec.system_pods:
        from podwire.emulator.cli.lifecycle.health import warn_about_nodes

        warn_about_nodes([node.copy() for node in nodes])


def next_steps(plan: ClusterPlan, lifetime: Lifetime, took_s: float) -> str:
    from podwire.emulator.cluster.client import kubectl_lookup

    name = "" if plan.spec.name == "podwire" else f" --name {plan.spec.name}"
    sizes = {"node": len(plan.spec.nodes), "client": len(plan.spec.clients)}
    count = " and ".join(f"{n} {word}{'s' * (n != 1)}" for word, n in sizes.items() if n)
    network = plan.spec.network
    on_node = hints = joining = ""
    for first in plan.nodes[:1]:
        on_node = (
            f"  curl http://{first.host}:<nodePort>\n"
            f"  podwire exec{name} {first.spec.name} -- ip route\n"
        )
        hints = "".join(f"  {line}\n" for line in network.hints(plan.network_status(first)))
    if plan.member is not None and plan.member.is_first:
        from podwire.emulator.cli.machines.listening import how_to_join

        joining = how_to_join(plan.member, name)
    advice = kubectl_lookup.advice()
    kubectl = "kubectl" if advice is None else f"podwire kubectl{name}"
    notes = "".join(f"\n{note}\n" for note in (joining, advice, lifetime.description()) if note)
    result = f"Cluster {plan.spec.name!r} is up"
    if plan.member is not None and not plan.member.is_first:
        result = f"Machine {plan.member.name!r} has joined cluster {plan.spec.name!r}"
    return (
        f"{result}: {count or '0 nodes'} in {took_s:.2f} s.\n\n"
        f'  eval "$(podwire env{name})"\n'
        f"  {kubectl} get nodes -o wide\n"
        f"  {kubectl} create deployment web --image=nginx --replicas=3\n"
        f"  {kubectl} expose deployment web --port=80 --type=NodePort\n"
        f"{on_node}"
        f"  etcdctl get --prefix {network.etcd_prefix}\n"
        f"{hints}"
        f"  podwire ui{name}   # opens a live map of the network\n"
        f"  podwire stop{name}   # and 'podwire start{name}' resumes it\n"
        f"  podwire down{name}\n{notes}"
    )
