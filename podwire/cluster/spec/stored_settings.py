"""Lists the settings that a cluster's stored state depends on, and why; the module is pure.

A restart with another ``serviceCIDR`` would leave the stored Services outside their range, so it
must be rejected.  Components read every setting that is not listed here at each start, so a restart
applies it.  The values are those of the cluster file and are kept in etcd, so their form must not
change between releases.
"""

from __future__ import annotations

import hashlib
import json
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from podwire.cluster.spec.cluster_file import ClusterSpec
    from podwire.cluster.spec.node_spec import NodeSpec

NETWORK: Final = "network.type"
# Its value in a cluster that runs the network of the user's manifest.
ANY_NETWORK: Final = "any"
IP_FAMILY: Final = "ipFamily"
_SERVICES: Final = "the Services keep their addresses"
_NAMES: Final = "the Nodes keep their names"
_SUPPLIED: Final = "it selects the objects that a cluster starts with"
_PLANNED: Final = "'podwire up' keeps a cluster's machines as it has planned them"


class Setting(NamedTuple):
    """A field's value, which can be added to a cluster while the stored one is None.

    ``reason`` says why the value cannot change; it can if that is empty.  A setting that ``leads``
    changes the defaults of later ones, whose differences are then not worth a mention.
    """

    value: object
    reason: str
    leads: bool = False


# By the field's path.  A part in parentheses tells apart the values that one field can have side by
# side: each IP version has its ranges, and each pod network that has run has left its state.
Settings = dict[str, Setting]


def settings_of_objects(spec: ClusterSpec) -> Settings:
    """Return what the objects in etcd depend on, however the cluster is started."""
    is_dual = len(spec.families) > 1
    primary = f"{_SERVICES}; the first range of serviceCIDR is the primary family's"
    settings = {
        IP_FAMILY: Setting(spec.ip_family, ""),
        f"{IP_FAMILY}(primary)": Setting(
            f"IPv{spec.families[0]}", primary if is_dual else _SERVICES, leads=True
        ),
        f"{IP_FAMILY}(second)": Setting(is_dual or None, _SERVICES, leads=True),
        NETWORK: Setting(ANY_NETWORK if spec.installable else spec.network.name, ""),
        **_routed_settings(spec),
        "era": Setting(spec.era.name, _SUPPLIED, leads=True),
        "installNetwork": Setting(spec.installs_network, _SUPPLIED, leads=True),
        "systemPods": Setting(spec.system_pods, _SUPPLIED),
        "dns": Setting(spec.dns or None, "cluster DNS is installed; remove it with kubectl"),
        "addons.ingress": Setting(spec.addons.ingress, _SUPPLIED),
        "addons.storageClass": Setting(spec.addons.storage_class, _SUPPLIED),
        "nodeNames": Setting(spec.node_names, _NAMES),
        "timings.evictAfter": Setting(
            spec.timings.evict_after_s, "the pods keep it in their tolerations"
        ),
    }
    for cidr in spec.service_cidrs:
        settings[f"serviceCIDR(IPv{cidr.version})"] = Setting(str(cidr), _SERVICES)
    # A refusal names the first conflict, which should be that of the network that runs.
    for network in sorted(spec.possible_networks, key=lambda each: each.name != spec.network.name):
        for cidr in network.pod_cidrs:
            path = pod_range_path(network.name, cidr.version)
            settings[path] = Setting(str(cidr), network.stored_state)
        for field, value in network.stored_fields().items():
            settings[f"network.{field}({network.name})"] = Setting(value, network.stored_state)
    for node in spec.nodes:
        settings |= _node_settings(node)
        if spec.node_names == "address":
            settings[f"nodes[{node.name}].ip"] = Setting(spec.node_name(node), _NAMES)
    return settings


def pod_range_path(network: str, version: int) -> str:
    """Return the key of a pod network's ``podCIDR`` in ``Settings``."""
    return f"network.podCIDR({network} IPv{version})"


def _routed_settings(spec: ClusterSpec) -> Settings:
    """Return the stored settings of a routed cluster.

    Spines, other routers and the properties of links are in no object, so they can change.
    """
    racks = () if spec.fabric is None else spec.fabric.layout.racks
    pools = ",".join(map(str, spec.balancer_pools)) if spec.balancer_mode == "bgp" else ""
    peers = "the nodes' addresses and BGP peers are stored"
    announced = "the announced pool is stored"
    return {
        "racks": Setting([[rack.name, rack.routers] for rack in racks], peers, leads=True),
        "links": Setting([] if spec.fabric is None else ["routed"], peers, leads=True),
        "loadBalancerMode": Setting(spec.balancer_mode, announced, leads=True),
        "loadBalancerPool": Setting(pools, announced),
    }


def _node_settings(node: NodeSpec) -> Settings:
    registered = "a node registers with it only once; edit the Node with kubectl instead"
    first_boot = "it applies only to a node's first boot"
    # The files may have secrets.
    files = hashlib.sha256(json.dumps(node.files, sort_keys=True).encode()).hexdigest()
    fields = {
        "zone": Setting(node.zone, registered),
        "labels": Setting(node.labels, registered),
        "taints": Setting([*node.taints], registered),
        "schedulable": Setting(node.is_schedulable, registered),
        "kubelet": Setting(node.has_kubelet, first_boot),
        "files": Setting([files[:16]], first_boot),
        "images": Setting([*node.images], first_boot),
        "joinsLast": Setting(node.joins_last, first_boot),
    }
    return {f"nodes[{node.name}].{name}": setting for name, setting in fields.items()}


def settings_under_supervisor(spec: ClusterSpec) -> Settings:
    """Return those of the objects, and what ``podwire up`` plans for all machines at once.

    Components that run separately register their own addresses, so for them these can change.
    """
    planned: dict[str, object] = {
        "nodeNetwork.cidr": (spec.node_network, spec.node_network6),
        "nodeNetwork.gateway": (spec.gateway, spec.gateway6),
        "nodeNetwork.shared": spec.shares_node_network,
        "controlPlane.ip": (spec.control_plane_ip,),
        "controlPlane.port": (spec.control_plane_port,),
        "etcd.ip": (spec.etcd_ip,),
        "etcd.endpoints": spec.etcd_endpoints,
        "dockerBridge": (spec.docker_bridge,),
        "topology": (spec.graph,),
    }
    of_objects = settings_of_objects(spec)
    # The entries are compared as a whole, or the roster has them.
    of_objects = {path: each for path, each in of_objects.items() if not path.startswith("nodes[")}
    if spec.spans_machines:
        planned["zones"] = spec.zones.names
    else:
        planned["zones"] = {node.zone for node in spec.nodes}
        planned |= {"nodes": spec.nodes, "controlTraffic": (spec.emulates_control,)}
    return {
        "--listen": Setting((spec.spans_machines,), _PLANNED, leads=True),
        **of_objects,
        IP_FAMILY: Setting(spec.ip_family, _SERVICES, leads=True),
        NETWORK: Setting(spec.network.name, "the pods keep their addresses", leads=True),
        **{path: Setting(value, _PLANNED) for path, value in planned.items()},
    }
