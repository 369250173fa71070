"""Calico in the control plane: its resources in the API server, and calico-kube-controllers."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.config import StorageAlias, StorageRoot, StorageView, ValidationResult
from podwire.agents.calico.ipam.core import objects
from podwire.agents.calico.ipam.core.model import BLOCK_PREFIX, HOST_PREFIX
from podwire.agents.calico.kubecontrollers.core.cluster_policies import global_policy
from podwire.agents.calico.resources import crds
from podwire.agents.calico.resources import kinds as resources
from podwire.agents.calico.resources.admission import admit
from podwire.agents.calico.resources.annotations import annotation_problem
from podwire.agents.calico.resources.tiers import tier_name
from podwire.agents.calico.resources.validation.policy import shown_name, storage_name
from podwire.agents.pod_network import ControlPlaneNetwork
from podwire.emulator.kube.apimachinery.objects import dump_json
from podwire.emulator.kube.apimachinery.schema.structural import unknown_fields
from podwire.emulator.kube.client.announcements import NetworkRoutes
from podwire.emulator.kube.client.resource import Resource
from podwire.emulator.kube.cluster_policy import validation
from podwire.emulator.kube.cluster_policy.definitions import DEFINITIONS, SCHEMAS
from podwire.emulator.kube.cluster_policy.kinds import GROUP as POLICY_GROUP

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping
    from typing import Any

    from podwire.agents.pod_network import ControlPlane, DaemonEnv
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.etcd.client import EtcdClient

CONTROLLERS: Final = "calico-kube-controllers"
# Of one converted policy, which has a rule for each peer and protocol; etcd accepts 1.5 MiB.
MAX_CONVERTED_BYTES: Final = 1400 * 1024
_READ_ONLY: Final = (
    "they show the records of Calico's IPAM in etcd; to free an address, use "
    "'podwire calicoctl ipam release --ip=ADDRESS'"
)
# By kind.
IPAM_VIEWS: Final = {
    "BlockAffinity": StorageView(
        "blockaffinities", HOST_PREFIX, objects.affinity_name, objects.affinity_object, _READ_ONLY
    ),
    "IPAMBlock": StorageView(
        "ipamblocks", BLOCK_PREFIX, objects.block_name, objects.block_object, _READ_ONLY
    ),
}
_POLICY: Final = StorageAlias(
    stored_name=storage_name,
    shown_name=shown_name,
    selectable_fields=lambda obj: {"spec.tier": tier_name(resources.spec_of(obj))},
    implied_labels=lambda obj: {"projectcalico.org/tier": tier_name(resources.spec_of(obj))},
)
# The kinds that kubectl also finds in calicoctl's form, projectcalico.org/v3.
ALIASES: Final = dict.fromkeys(crds.SERVED, StorageAlias()) | {
    "BGPConfiguration": StorageAlias(("bgpconfig", "bgpconfigs")),
    "ClusterInformation": StorageAlias(("clusterinfo",)),
    "FelixConfiguration": StorageAlias(("felixconfig", "felixconfigs")),
    "GlobalNetworkPolicy": _POLICY._replace(
        short_names=("gnp", "cgnp", "calicoglobalnetworkpolicies")
    ),
    "HostEndpoint": StorageAlias(("hep", "heps")),
    "KubeControllersConfiguration": StorageAlias(("kcconfig",)),
    # Without "cnp", which is the short name of ClusterNetworkPolicy.
    "NetworkPolicy": _POLICY._replace(short_names=("caliconetworkpolicy", "caliconetworkpolicies")),
    "NetworkSet": StorageAlias(("netsets",)),
}


async def has_node(etcd: EtcdClient, name: str) -> bool:
    """Return whether Calico has a Node of this name."""
    return bool((await etcd.get(resources.resource_key("Node", name).encode())).kvs)


def _balancer_ranges(configuration: Mapping[str, Any]) -> list[str]:
    if configuration["metadata"]["name"] != "default":
        return []
    ranges = (configuration.get("spec") or {}).get("serviceLoadBalancerIPs") or ()
    return [each.get("cidr", "") for each in ranges]


class CalicoControlPlane(ControlPlaneNetwork):
    """See ``ControlPlaneNetwork``."""

    controllers = (CONTROLLERS,)
    enforces_policies = True
    rules = (
        {"apiGroups": [""], "resources": ["namespaces"], "verbs": ["get"]},
        # The CNI plugin writes down a pod's address.
        {"apiGroups": [""], "resources": ["pods", "pods/status"], "verbs": ["patch"]},
        # confd announces the addresses of Services.
        {"apiGroups": [""], "resources": ["services"], "verbs": ["get", "list", "watch"]},
        {
            "apiGroups": ["discovery.k8s.io"],
            "resources": ["endpointslices"],
            "verbs": ["get", "list", "watch"],
        },
        # A node that registers reads the age of its Node.  A start appends a new rule to the stored
        # role, which gives way to a user's only while it equals this one.
        {"apiGroups": [""], "resources": ["nodes"], "verbs": ["get"]},
    )

    def __init__(
        self, *, peers_with_routers: bool = False, families: tuple[int, ...] = (4,)
    ) -> None:
        self._families = families
        if peers_with_routers:
            kind = Resource(
                crds.GROUP, crds.VERSION, "bgpconfigurations", "BGPConfiguration", False
            )
            setting = "serviceLoadBalancerIPs of the BGPConfiguration default"
            self.service_routes = NetworkRoutes(kind, _balancer_ranges, setting)
        self.definitions = crds.definitions()
        of_views = (crds.definition(kind, view.plural) for kind, view in IPAM_VIEWS.items())
        self.default_definitions = (*DEFINITIONS, *of_views)
        views = tuple(IPAM_VIEWS.values())
        root = StorageRoot(resources.ROOT, resources.API_VERSION, views, ALIASES)
        self.storage_roots = {crds.GROUP: root}
        self.admissions = {
            crds.GROUP: functools.partial(calico_admission, families=families),
            POLICY_GROUP: cluster_policy_admission,
        }

    def annotation_problem(self, kind: str, key: str, value: str) -> str:
        """See ``ControlPlaneNetwork.annotation_problem``."""
        problem = annotation_problem(kind, key, value)
        return super().annotation_problem(kind, key, value) if problem is None else problem

    def operator_warnings(self, obj: Object) -> tuple[str, ...]:
        """See ``ControlPlaneNetwork.operator_warnings``."""
        from podwire.agents.calico.operator.core.ignored import warnings

        return tuple(warnings(obj))

    async def run(self, plane: ControlPlane, daemon_env: DaemonEnv) -> None:
        """Run Calico's own controllers alongside Kubernetes'."""
        await plane.serving.wait()
        from podwire.agents.calico.kubecontrollers.daemon import (
            KubeControllersConfig,
            run_kubecontrollers,
        )

        config = KubeControllersConfig(
            plane.kubeconfig, plane.etcd_endpoints, plane.etcd_access, self._families
        )
        await run_kubecontrollers(config, daemon_env(CONTROLLERS))


def cluster_policy_admission(
    new: Object, old: Object | None, others: Iterable[Object]
) -> ValidationResult:
    """Reject a cluster-wide policy that cannot be converted, whichever definition is installed."""
    if (schema := SCHEMAS.get(str(new.get("kind")))) is None:
        return ValidationResult()
    errors = tuple((e.field, e.value, e.detail or e.body()) for e in validation.errors(new))
    if not errors:
        stored = validation.lost_restrictions(old or {})
        lost = (path for path in validation.lost_restrictions(new) if path not in stored)
        reason = "this peer is not emulated, so the rule would not apply; use networks instead"
        errors = tuple((path, "", reason) for path in lost)
    if not errors and (size := len(dump_json(global_policy(new)))) > MAX_CONVERTED_BYTES:
        reason = f"its rules need more than {MAX_CONVERTED_BYTES} bytes in etcd; split the policy"
        errors = (("spec", size, reason),)
    warnings = (*validation.unenforced(new), *validation.omissions(new))
    return ValidationResult(tuple(unknown_fields(new, schema)), errors, warnings)


def calico_admission(
    new: Object, old: Object | None, others: Iterable[Object], families: tuple[int, ...] = (4,)
) -> ValidationResult:
    """Validate one of Calico's resources for the API server."""
    found = admit(new, old, others, families)
    broken = tuple((each.name, each.value, each.reason) for each in found.broken)
    return ValidationResult(found.unknown, broken, found.warnings)
