"""Plans the cluster for an input: its cluster file, and the objects to create; pure."""

from __future__ import annotations

import itertools
import json
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from podwire.apps.reach.blueprint import balancers
from podwire.apps.reach.blueprint.address_plan import API_SERVICE
from podwire.apps.reach.blueprint.differences import Differences, compare
from podwire.apps.reach.blueprint.ingresses import ingress_objects
from podwire.apps.reach.blueprint.layout import Assumed, lay_out
from podwire.apps.reach.blueprint.nodes import prefer_nodes
from podwire.apps.reach.blueprint.objects import (
    POD_SECURITY,
    copy_service,
    identity,
    plain,
    scopes,
    service_stages,
)
from podwire.apps.reach.blueprint.stand_ins import StandIns, index_services
from podwire.apps.reach.blueprint.target_ports import undeclared_ports
from podwire.apps.reach.blueprint.workload_objects import workload_objects, workload_stages
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.client.meta import (
    key_of,
)
from podwire.emulator.kube.client.unemulated_addresses import mark_unemulated

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.apps.reach.blueprint.objects import Identity
    from podwire.apps.reach.blueprint.target_ports import Undeclared, WorkloadPort
    from podwire.apps.reach.inputs.model import Inputs
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.net.addr import Prefix


@dataclass(frozen=True)
class Blueprint:
    """A cluster file, and the objects to create in its cluster."""

    cluster: dict[str, Any]
    # The objects of each stage depend on those of the stages before it.
    stages: tuple[tuple[Object, ...], ...]
    # Sentences for the user about what the input did not say.
    assumptions: tuple[str, ...]
    # The FILE:LINE from which each object comes.
    origins: Mapping[Identity, str]
    # The same for the workloads that get pods, by namespace and a label such as ``deployment/web``.
    workloads: Mapping[tuple[str, str], str]
    # The name in the cluster for each node's name in the input; few differ.
    node_names: Mapping[str, str]
    # The node from which the API server calls webhooks.
    api_node: str
    pod_ranges: tuple[Prefix, ...]
    assumed: Assumed
    # Sentences about what the input has, but the cluster lacks or replaces.
    warnings: tuple[str, ...]
    # The target ports and the addresses of endpoints at which nothing responds.
    closed_ports: frozenset[WorkloadPort]
    stale_endpoints: frozenset[int]
    undeclared: Mapping[WorkloadPort, Undeclared]

    @property
    def objects(self) -> tuple[Object, ...]:
        """All objects, in the order of their creation."""
        return tuple(itertools.chain.from_iterable(self.stages))


def plan(
    inputs: Inputs,
    cluster_file: Mapping[str, Any] | None = None,
    *,
    is_interactive: bool = False,
    base: Inputs | None = None,
) -> Blueprint:
    """Plan the cluster for an input; the fields of ``cluster_file`` win.  Raises UsageError.

    With ``is_interactive``, a user will work in the cluster.  The pods then also serve Services
    that are not in the input, and a dump's Ingresses and load balancers serve requests.
    """
    if (cluster_file or {}).get("installNetwork") is False:
        raise UsageError(
            "installNetwork: the workloads of these manifests need a pod network from the start; "
            "remove installNetwork: false (--no-install-network)"
        )
    differences = Differences()
    has_entrances = is_interactive and inputs.is_dump
    layout = lay_out(inputs, cluster_file or {}, differences, has_entrances=has_entrances)
    builder, dns, annotate = layout.builder, layout.dns, layout.annotate

    # The Services and Ingresses.
    services = [copy_service(each) for each in layout.services if key_of(each) != API_SERVICE]
    for service in services:
        mark_unemulated(service, layout.endpoints.outside.get(key_of(service), ()))
    for_controllers: list[Object] = []
    ingress_stages: list[list[Object]] = []
    if has_entrances:
        subnet, taken = layout.ranges.subnets[0], layout.taken_ranges()
        balancers.announce(services, layout.cluster, subnet, taken, differences)
        for_controllers, ingress_stages = ingress_objects(inputs, layout.workloads, differences)
    undeclared = undeclared_ports(inputs, base, differences, lists_closed=is_interactive)
    closed = frozenset(port for port, result in undeclared.items() if result.is_closed)

    # The other objects.
    workloads = layout.workloads_with_dns
    prefer_nodes(workloads, layout.nodes)
    stand_ins = StandIns(
        services=index_services(services),
        dns=dns,
        node_names={node.name: node.machine for node in builder.nodes},
        added_node=builder.api_node if builder.nodes != layout.nodes else "",
        # A policy may select namespaces by this label, which must then stay on them.
        is_restricted=POD_SECURITY in json.dumps(layout.policies),
        has_assumed_nodes=layout.assumed.nodes,
        follows_services=is_interactive,
        closed_ports=closed,
        serves_ingresses=has_entrances,
    )
    origins = {identity(document.object): document.origin for document in inputs.documents}
    stages = [
        [*layout.pools, *dns.objects()] if dns else layout.pools,
        for_controllers,
        *workload_stages(workload_objects(workloads, stand_ins, annotate, layout.pinned, origins)),
        *service_stages(services),
        layout.endpoints.objects,
        *ingress_stages,
        # Last, because felix computes a node's policies again for each new pod.
        [plain(policy, "spec") for policy in layout.policies],
    ]
    objects = list(itertools.chain.from_iterable(stages))
    namespaces, accounts = scopes(inputs, objects, annotate, keeps_security=stand_ins.is_restricted)
    running = layout.running_workloads()
    if inputs.is_dump:
        balancers.add_pending(inputs.of_kind("Service", ""), differences)
        compare(inputs, running, [*objects, *namespaces, *accounts], differences)
    return Blueprint(
        cluster=layout.cluster,
        stages=tuple(tuple(stage) for stage in (namespaces, accounts, *stages) if stage),
        assumptions=tuple(layout.notes),
        origins=origins,
        workloads={(workload.namespace, workload.label): workload.origin for workload in running},
        node_names=stand_ins.node_names,
        api_node=builder.api_node,
        pod_ranges=tuple(layout.ranges.pods),
        assumed=layout.assumed,
        warnings=differences.lines(),
        closed_ports=closed,
        undeclared=undeclared,
        stale_endpoints=frozenset(layout.endpoints.stale),
    )
