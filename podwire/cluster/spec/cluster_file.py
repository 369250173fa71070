"""Reads and validates the cluster file; docs/cluster-file.md lists its fields.

Every field has a default, and unknown fields are errors.  To add a field, give ``ClusterSpec``
an attribute, read it through ``Fields`` and describe it in ``field_descriptions.py``; ``make
generate`` then adds it to the JSON Schema and the reference.  Its flag goes into ``options.py``.
If stored state depends on it, ``stored_settings.py`` must list it.
"""

from __future__ import annotations

import os
import re
from dataclasses import field, replace
from typing import TYPE_CHECKING, Any, Final

from podwire.agents import networks
from podwire.agents.pod_network import added_policies
from podwire.cluster.spec.addons import (
    DEFAULT_ADDONS,
    Addons,
    read_addons,
    read_external_dns,
    read_mode,
)
from podwire.cluster.spec.conflicts import check_conflicts
from podwire.cluster.spec.default_networks import (
    SPANNING_NODES,
    default_node_network,
    default_pod_cidr6,
    with_default_pod_cidr,
)
from podwire.cluster.spec.fabric.layout_fields import read_layout
from podwire.cluster.spec.image_settings import read_image_settings
from podwire.cluster.spec.ip_families import (
    NodeSegment,
    in_order,
    parse_pair,
    parse_range,
    read_families,
    read_ranges,
)
from podwire.cluster.spec.kubelet_settings import (
    DEFAULT_KUBELET,
    KubeletSettings,
    read_kubelet,
)
from podwire.cluster.spec.machines import with_machines
from podwire.cluster.spec.misplaced_fields import network_field_hint
from podwire.cluster.spec.names import (
    CLUSTER_NAME,
    MAX_NAME,
    ROLES,
    SPANNING_ROLES,
    check_cluster_name,
)
from podwire.cluster.spec.node_spec import MAX_NODES, NODE_NAME, NodeSpec
from podwire.cluster.spec.options import CONTROL_TRAFFIC, ClusterOptions
from podwire.cluster.spec.real_control_plane import (
    absolute_directory,
    check_combination,
    read_kubernetes,
)
from podwire.cluster.spec.short_errors import short_errors
from podwire.cluster.spec.timings import DEFAULT_TIMINGS, Timings, read_timings
from podwire.cluster.spec.topology_field import read_topology
from podwire.cluster.spec.zones import NO_ZONES, Zones, read_zones
from podwire.emulator.base.eras import ERAS, MODERN, find_era
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.values import value_class
from podwire.emulator.net.addr import MAX_PORT, Prefix, format_ip
from podwire.emulator.net.topology import Address
from podwire.emulator.spec.fields import PREFIX_PATTERN, TOP, Fields, type_name
from podwire.etcd.core.access import NO_ACCESS, EtcdAccess

if TYPE_CHECKING:
    from podwire.agents.kubeproxy.core.model import Mode
    from podwire.agents.pod_network import Network
    from podwire.cluster.spec.fabric.layout import Fabric, Layout
    from podwire.emulator.base.eras import Era
    from podwire.emulator.net.graphs.graph import Graph
    from podwire.emulator.spec.node_ranges import NodeRange

API_VERSION: Final = "podwire.dev/v1alpha1"

DEFAULT_NODE_COUNT: Final = 3
_ETCD_ENDPOINT: Final = re.compile(r"(https?://)?[^\s/,]+:[0-9]{1,5}/?")

# What Kubernetes calls a node: its host name, or its address as CoreOS' scripts have it.
NODE_NAMES: Final = ("hostname", "address")


def _named(path: str) -> dict[str, str]:
    """Give an attribute the ``path`` of its field, for messages."""
    return {"path": path}


@value_class
class ClusterSpec:
    """A validated cluster file; addresses are integers, ``node_ports`` is inclusive."""

    name: str
    network: Network = field(metadata=_named("network"))
    service_cidr: Prefix = field(metadata=_named("serviceCIDR"))
    node_ports: tuple[int, int] = field(metadata=_named("nodePortRange"))
    node_network: Prefix = field(metadata=_named("nodeNetwork.cidr"))
    gateway: int = field(metadata=_named("nodeNetwork.gateway"))
    control_plane_ip: int = field(metadata=_named("controlPlane.ip"))
    etcd_ip: int = field(metadata=_named("etcd.ip"))
    etcd_endpoints: tuple[str, ...] = field(metadata=_named("etcd.endpoints"))
    nodes: tuple[NodeSpec, ...] = field(metadata=_named("nodes"))
    docker_bridge: Address | None = field(default=None, metadata=_named("dockerBridge"))
    etcd_access: EtcdAccess = NO_ACCESS
    # Requests to the API server and etcd and BGP sessions take the emulated network.
    emulates_control: bool = field(default=False, metadata=_named("controlTraffic"))
    # Other users of the host can use servers without credentials, such as etcd.
    is_open: bool = False
    # Cluster DNS is installed; names outside the cluster are resolved by the host.
    dns: bool = True
    external_dns: bool | tuple[str, int] = False
    era: Era = field(default=MODERN, metadata=_named("era"))
    # What Kubernetes calls its nodes, one of NODE_NAMES.
    node_names: str = field(default="hostname", metadata=_named("nodeNames"))
    timings: Timings = field(default=DEFAULT_TIMINGS, metadata=_named("timings"))
    # False: a binding gives every authenticated user all permissions.
    rbac: bool = True
    # Neither the file nor an option sets ``rbac``, so a cluster that was stored without stays so.
    is_rbac_implied: bool = True
    # What Services of type LoadBalancer get their addresses from.
    balancer_pool: Prefix | None = None
    # Where images come from that are not built in: "local" for loaded ones, "registry" for
    # these and what registries have, "kind" for those of ``podwire kind load``, "" for none.
    image_source: str = ""
    # Directories of the host below which real containers may mount a hostPath.
    host_paths: tuple[str, ...] = ()
    # What kube-proxy programs on nodes.
    proxy_mode: Mode = "iptables"
    addons: Addons = field(default=DEFAULT_ADDONS, metadata=_named("addons"))
    zones: Zones = NO_ZONES
    # Machines outside the cluster, on the nodes' segment.
    clients: tuple[NodeSpec, ...] = ()
    # kube-proxy and the network's daemons run as DaemonSets.
    system_pods: bool = field(default=False, metadata=_named("systemPods"))
    # Containers whose image is unavailable run a stand-in.
    has_stand_ins: bool = False
    # Other machines can join; ``nodes`` are this machine's, and there may be none.
    spans_machines: bool = field(default=False, metadata=_named("--listen"))
    # None if all machines share one segment.  Otherwise ``node_network`` is the management network,
    # which has only the gateway and the servers.
    fabric: Fabric | None = None
    routers: tuple[NodeSpec, ...] = ()
    # How the addresses of ``balancer_pool`` are announced: "l2" or "bgp".
    balancer_mode: str = "l2"
    # The IP versions of pods and Services, primary first.  Machines always have IPv4, too.  Without
    # 4, ``service_cidr`` is unused; without 6, the following fields are unset.
    families: tuple[int, ...] = field(default=(4,), metadata=_named("ipFamily"))
    service_cidr6: Prefix | None = field(default=None, metadata=_named("serviceCIDR"))
    node_network6: Prefix | None = field(default=None, metadata=_named("nodeNetwork.cidr"))
    gateway6: int = field(default=0, metadata=_named("nodeNetwork.gateway"))
    balancer_pool6: Prefix | None = None
    kubelet: KubeletSettings = field(default=DEFAULT_KUBELET, metadata=_named("kubelet"))
    # The API server's port in the emulated network; 0 for the one that it has on the host.
    control_plane_port: int = field(default=0, metadata=_named("controlPlane.port"))
    # Pods and Services may have addresses of ``node_network``.
    shares_node_network: bool = field(default=False, metadata=_named("nodeNetwork.shared"))
    # Where the search for the clients' addresses begins; 0 for the usual place.
    first_client: int = 0
    # The absolute directory with the programs of a real control plane; "" for the built-in one.
    kubernetes: str = ""
    # The links between nodes, also those of removed ones; None if every pair has one.
    graph: Graph | None = field(default=None, metadata=_named("topology"))
    # If False, the user applies the pod network's manifest.
    installs_network: bool = field(default=True, metadata=_named("installNetwork"))
    # If the user's manifest selects ``network``, all that it can select, the default one first.
    installable: tuple[Network, ...] = ()

    def with_network(self, name: str) -> ClusterSpec:
        """Return the cluster with another of its ``installable`` networks; raises UsageError."""
        for network in self.installable:
            if network.name == name:
                return replace(self, network=network)
        raise UsageError(f"cluster {self.name!r} cannot change to the pod network {name!r}")

    @property
    def possible_networks(self) -> tuple[Network, ...]:
        """The networks that the cluster can run until it stops."""
        return self.installable or (self.network,)

    @property
    def vxlan_port(self) -> int:
        """The preferred host port for VXLAN, which stays when the network changes."""
        return self.possible_networks[0].ports.vxlan

    @property
    def ip_family(self) -> str:
        """The cluster file's ``ipFamily``."""
        return "dual" if len(self.families) > 1 else f"ipv{self.families[0]}"

    @property
    def service_cidrs(self) -> tuple[Prefix, ...]:
        """The ranges of ClusterIPs, primary first."""
        return in_order(self.families, self.service_cidr, self.service_cidr6)

    @property
    def node_ranges(self) -> tuple[NodeRange, ...]:
        """The ranges of the Nodes' ``podCIDRs``; none if the supplied network sets those.

        They stay when a manifest selects another network, because the Nodes keep their subnets.
        """
        return () if self.installs_network else self.possible_networks[0].node_ranges()

    @property
    def balancer_pools(self) -> tuple[Prefix, ...]:
        """The default ranges of LoadBalancer addresses, primary first."""
        return in_order(self.families, self.balancer_pool, self.balancer_pool6)

    @property
    def cluster_dns(self) -> int:
        """The ClusterIP of cluster DNS."""
        return self.service_cidrs[0].host(10)

    @property
    def segment(self) -> NodeSegment:
        """The cluster file's ``nodeNetwork``."""
        return NodeSegment(self.node_network, self.gateway, self.node_network6, self.gateway6)

    @property
    def control_plane_ip6(self) -> int:
        """The API server's IPv6 address, which is a node's if its IPv4 address is; 0 for none."""
        if self.node_network6 is None:
            return 0
        shared = (node.ip6 for node in self.machines if node.ip == self.control_plane_ip)
        return next(shared, 0) or self.segment.address6(self.control_plane_ip)

    @property
    def advertise_ip(self) -> int:
        """The endpoint of the Service ``kubernetes``, which has the primary family."""
        return self.control_plane_ip if self.families[0] == 4 else self.control_plane_ip6

    @property
    def machines(self) -> tuple[NodeSpec, ...]:
        """The nodes, clients and routers; each has an emulated kernel."""
        return (*self.nodes, *self.clients, *self.routers)

    def node_name(self, node: NodeSpec) -> str:
        """The name of the Node object."""
        return node.name if self.node_names == "hostname" else format_ip(node.loopback or node.ip)

    def components(self) -> tuple[str, ...]:
        """The names of all its processes."""
        roles = (*ROLES, *SPANNING_ROLES) if self.spans_machines else ROLES
        return (*roles, *(node.name for node in self.machines))


def load_spec(text: str | None, *, spans_machines: bool = False, **options: Any) -> ClusterSpec:
    """Call ``read_spec`` for a cluster file's text; ``options`` are those of ``ClusterOptions``."""
    if spans_machines:
        options.setdefault("machine", "")
    return read_spec(ClusterOptions(text, **options))


def read_spec(options: ClusterOptions) -> ClusterSpec:
    """Validate a cluster file with its options; raises UsageError with the field's path."""
    document = _document(options.text)
    _reject_other_tools(document)
    spec = _read_document(document, options)
    if spec.installs_network or options.network or _names_network(document):
        return spec
    return replace(spec, installable=_installable(spec, document, options))


def _names_network(document: Any) -> bool:
    value = document.get("network")
    return isinstance(value, str) or (isinstance(value, dict) and value.get("type") is not None)


def _installable(spec: ClusterSpec, document: Any, options: ClusterOptions) -> tuple[Network, ...]:
    """Return the networks that a manifest can select; none if the settings leave no choice."""
    # Routers, other machines and a real API server are configured for one network.
    if spec.fabric is not None or spec.spans_machines or spec.kubernetes:
        return ()
    try:
        return tuple(
            _read_document(document, options._replace(network=name)).network
            for name in networks.INSTALLABLE
        )
    except UsageError:
        return ()  # a field or an address range suits only one of them


@short_errors()
def _read_document(document: Any, options: ClusterOptions) -> ClusterSpec:
    top = Fields(document, TOP, network_field_hint)
    name = _name(top, options.name)
    listed = top.get("nodes", DEFAULT_NODE_COUNT)
    zones = read_zones(top, options.zones)
    layout = read_layout(top, options.racks, zones)
    if layout is not None and options.machine is not None:
        raise UsageError("--listen: racks, routers and links on many machines are not emulated")
    if layout is not None and "nodes" not in top:
        listed = layout.node_count(listed)
    asked = listed if options.nodes is None else options.nodes
    is_given = "nodes" in top or options.nodes is not None
    graph, asked = read_topology(top, options.topology, asked, are_nodes_given=is_given)
    if graph is not None and (layout is not None or options.machine is not None):
        raise UsageError("topology: cannot be combined with racks, routers, links or --listen")
    spec = _addressed_spec(top, options, name, asked, layout)
    dns_in_file = top.boolean("dns", default=True)
    dns = dns_in_file if options.dns is None else options.dns
    spec = replace(spec, graph=graph, zones=zones, dns=dns, external_dns=read_external_dns(top))
    traffic_in_file = top.choice("controlTraffic", "auto", CONTROL_TRAFFIC)
    traffic = options.control_traffic or traffic_in_file
    spec = _with_settings(spec, top, options)
    spec = with_machines(spec, top, options, asked, layout)
    spec = replace(
        spec,
        emulates_control=traffic == "emulated",
        addons=read_addons(Fields(top.get("addons", {}), "addons")),
    )
    _declare_custom_fields(top)
    top.refuse_unknown()
    check_conflicts(spec)
    # Added nodes were checked when they joined, and may overcommit the network.
    if not options.changed_nodes:
        spec.network.check_capacity(len(spec.nodes))
    if spec.kubernetes:
        check_combination(spec.era, spec.etcd_access, spans_machines=spec.spans_machines)
    return spec


def _name(top: Fields, override: str | None) -> str:
    """Check ``apiVersion`` and ``kind``, and return the cluster's name."""
    if (version := top.text("apiVersion", API_VERSION)) != API_VERSION:
        hint = "; use 'kubectl apply -f' for Kubernetes objects" if "metadata" in top else ""
        raise UsageError(f"apiVersion: {version!r} is not supported (use {API_VERSION}{hint})")
    if (kind := top.text("kind", "Cluster")) != "Cluster":
        raise UsageError(f"kind: {kind!r} is not supported (use Cluster)")
    in_file = top.text("name", "podwire")
    name = override or in_file
    check_cluster_name(name)
    return name


def _addressed_spec(
    top: Fields, options: ClusterOptions, name: str, asked: object, layout: Layout | None
) -> ClusterSpec:
    """Return a cluster with its address ranges and servers, but no machines yet."""
    spans_machines = options.machine is not None
    size = SPANNING_NODES if spans_machines else asked
    network_value = top.get("network", {})
    families, service_cidr, service_cidr6 = read_families(top, options.ip_family)
    options = options._replace(
        install_network=top.boolean("installNetwork", default=True) and options.install_network
    )
    adds_policies = options.policies_by_default and options.install_network
    options = options._replace(
        policies_by_default=adds_policies and _era(top, options).adds_policies
    )
    network = _network(network_value, options, size, layout, families)
    node_net = Fields(top.get("nodeNetwork", {}), "nodeNetwork")
    is_shared, first_client = node_net.boolean("shared", False), node_net.ip("firstClient", 0)
    node_net.declare("firstClient", default=None)
    segment = NodeSegment.read(node_net, default_node_network(size), has_ipv6=6 in families)
    control_plane = Fields(top.get("controlPlane", {}), "controlPlane")
    control_plane_ip = control_plane.ip("ip", segment.cidr.network + 101)
    port = control_plane.number("port", 6443, 1, MAX_PORT)
    control_plane.declare("port", default=None)
    control_plane.refuse_unknown()
    etcd = Fields(top.get("etcd", {}), "etcd")
    etcd_ip = etcd.ip("ip", segment.cidr.network + 51)
    endpoints = _endpoints(etcd, options.etcd_endpoints)
    access = _access(etcd, options.etcd_access, endpoints)
    etcd.refuse_unknown()
    return ClusterSpec(
        name=name,
        network=network,
        service_cidr=service_cidr,
        node_ports=top.ports("nodePortRange", "30000-32767"),
        node_network=segment.cidr,
        gateway=segment.gateway,
        control_plane_ip=control_plane_ip,
        etcd_ip=etcd_ip,
        etcd_endpoints=endpoints,
        nodes=(),
        docker_bridge=_docker_bridge(top),
        etcd_access=access,
        spans_machines=spans_machines,
        families=families,
        service_cidr6=service_cidr6,
        node_network6=segment.cidr6,
        gateway6=segment.gateway6,
        control_plane_port=port if "port" in control_plane else 0,
        shares_node_network=is_shared,
        first_client=first_client,
        installs_network=options.install_network,
    )


def _with_settings(spec: ClusterSpec, top: Fields, options: ClusterOptions) -> ClusterSpec:
    """Read the fields that no address depends on.  An overridden field is still validated."""
    open_in_file = top.boolean("open", default=False)
    spec = replace(
        spec,
        is_open=open_in_file if options.is_open is None else options.is_open,
        node_names=top.choice("nodeNames", "hostname", NODE_NAMES),
        timings=read_timings(top.overridden("timings", options.timings)),
        system_pods=_has_system_pods(spec, top, options),
        kubernetes=read_kubernetes(top, options.kubernetes),
    )
    images = read_image_settings(top.overridden("images", options.images))
    era = _era(top, options)
    if 6 in spec.families and not era.has_ipv6:
        raise UsageError(f"ipFamily: the era {era.name} has no IPv6; use ipv4, or era modern")
    rbac_in_file = top.boolean("rbac", default=era.api_server.has_default_rbac)
    return replace(
        spec,
        rbac=rbac_in_file if options.rbac is None else options.rbac,
        is_rbac_implied=options.rbac is None and "rbac" not in top,
        image_source=images.source,
        host_paths=images.host_paths,
        has_stand_ins=images.has_stand_ins,
        era=era,
        proxy_mode=read_mode(Fields(top.get("kubeProxy", {}), "kubeProxy"), era),
        kubelet=read_kubelet(Fields(top.get("kubelet", {}), "kubelet")),
    )


def _era(top: Fields, options: ClusterOptions) -> Era:
    in_file = top.choice("era", MODERN.name, tuple(ERAS))
    return find_era(options.era or in_file)


def _has_system_pods(spec: ClusterSpec, top: Fields, options: ClusterOptions) -> bool:
    is_asked = top.boolean("systemPods", default=False) or options.system_pods
    if not (is_asked or spec.installs_network) and "systemPods" in top:
        raise UsageError(
            "systemPods: cannot be false with installNetwork: false (--no-install-network), "
            "because the network then runs in the pods of its manifest; remove either"
        )
    return is_asked or not spec.installs_network


def _docker_bridge(top: Fields) -> Address | None:
    if "dockerBridge" in top:
        return Address(*top.interface("dockerBridge", 0, 16))
    top.get("dockerBridge", None)  # makes the field known
    return None


def _declare_custom_fields(top: Fields) -> None:
    """Declare for the schema what this module checks without the methods of ``Fields``."""
    top.declare("apiVersion", enum=(API_VERSION,))
    top.declare("kind", enum=("Cluster",))
    top.declare("name", pattern=CLUSTER_NAME.pattern, maxLength=MAX_NAME)
    top.declare("dockerBridge", type="string", pattern=PREFIX_PATTERN)
    top.declare("nodes", type=("integer", "array"), minimum=1, maximum=MAX_NODES)
    top.declare("nodes", minItems=1, maxItems=MAX_NODES)
    # A string in the list is a node's name.
    top.declare("nodes", items={"type": ("string", "object"), "pattern": NODE_NAME.pattern})


def has_name(text: str | None) -> bool:
    """Return whether a cluster file names its cluster; raises UsageError if it is not YAML."""
    document = _document(text)
    return isinstance(document, dict) and document.get("name") is not None


def stated_text(text: str | None, *path: str) -> str | None:
    """Return the string at a path of fields, if any; raises UsageError if the file is not YAML."""
    value = _document(text)
    for name in path:
        value = value.get(name) if isinstance(value, dict) else None
    return value if isinstance(value, str) else None


def kubernetes_option(option: str | None, path: str | None, text: str | None) -> str | None:
    """Return the absolute directory of ``--kubernetes``, or else that of the user's cluster file.

    The file's field is relative to the file at ``path``.  Raises UsageError.
    """
    if option is not None:
        return absolute_directory(option)
    if text is None or "kubernetes" not in text:
        return None
    in_file = _kubernetes_field(_document(text))
    return absolute_directory(in_file, os.path.dirname(path or "")) or None


@short_errors()
def _kubernetes_field(document: Any) -> str:
    return Fields(document, TOP).text("kubernetes", "")


def parse_cluster_file(text: str | None) -> dict[str, Any]:
    """Return the fields of a cluster file, not yet validated; raises UsageError."""
    document = _document(text)
    _reject_other_tools(document)
    return {name: document[name] for name in Fields(document, TOP).names()} if document else {}


@short_errors()
def _document(text: str | None) -> Any:
    if not text:
        return {}
    # Without a cluster file the parser is a tenth of the command's imports.
    from podwire.emulator.base.files.yamltext import YamlTooLargeError, load_yaml

    try:
        documents = [each for each in load_yaml(text, repeated_keys=True) if each is not None]
    except YamlTooLargeError as error:
        raise UsageError(f"cluster file: {error}") from None
    except UsageError as error:
        raise UsageError(f"cluster file is not YAML: {error}") from None
    if len(documents) > 1:
        raise UsageError(f"cluster file: {len(documents)} YAML documents, expected one")
    return documents[0] if documents else {}


def _reject_other_tools(document: Any) -> None:
    """Raise UsageError for a cluster file of kind or k3d, with its translation for Podwire."""
    version = document.get("apiVersion") if isinstance(document, dict) else None
    if not isinstance(version, str) or not version.startswith(("kind.", "k3d.")):
        return
    from podwire.cluster.spec.other_tools import translate

    found = translate(document)
    if found is None:
        return
    tool, text = found
    try:
        load_spec(text)
    except UsageError as error:
        text += f"# Fix this first: {error}\n"
    raise UsageError(
        f"this cluster file is for {tool}; here is the Podwire equivalent:\n\n{text.rstrip()}"
    )


def _network(
    value: object,
    options: ClusterOptions,
    nodes: object,
    layout: Layout | None,
    families: tuple[int, ...],
) -> Network:
    """Read ``network``, a name or a mapping; options of the command line override its fields."""
    mapping = {"type": value} if isinstance(value, str) else value
    fields = Fields(mapping, "network", network_field_hint)
    in_file = fields.text("type", networks.DEFAULT)
    name: object = options.network or in_file
    if not (options.network or "type" in fields):
        name = options.installed_network or in_file
    if not isinstance(name, str):
        raise UsageError(
            f"network: expected a name such as 'calico', got {name!r}; a network's fields belong "
            "in a cluster file or its mapping: Cluster({'network': {'type': 'calico', …}})"
        )
    if options.machine is not None and networks.is_file(name):
        raise UsageError(
            f"network: a cluster on many machines cannot use the file {name!r}, because machines "
            "do not run each other's code; use an installed network"
        )
    kind = networks.load(name)
    for version in families:
        if version not in kind.families:
            raise UsageError(
                f"ipFamily: the pod network {kind.name} does not support IPv{version}; use "
                f"ipv{kind.families[0]}, or another network"
            )
    if not (options.install_network or kind.manifest):
        raise UsageError(
            f"installNetwork: the pod network {kind.name} cannot be installed from a manifest; "
            "use flannel or calico, or remove installNetwork: false (--no-install-network)"
        )
    given = read_ranges(fields, "podCIDR", kind.default_pod_cidr, families)
    if options.pod_cidr is not None:
        given |= parse_pair(options.pod_cidr, "--pod-cidr", families, parse_range)
    if 4 in given:
        network = kind.read(fields, given[4])
    else:
        network = with_default_pod_cidr(kind, fields, nodes, is_installed=options.install_network)
    fields.refuse_unknown()
    if not (options.policies_by_default or added_policies.FIELD in fields):
        network = added_policies.without_added_policies(network)
    if 6 in families:
        network = network.with_ipv6(given.get(6) or default_pod_cidr6(nodes), families)
    return network.in_racks(fields, layout.racks) if layout and layout.racks else network


def _access(etcd: Fields, override: EtcdAccess, endpoints: tuple[str, ...]) -> EtcdAccess:
    """The credentials for an external etcd; options of the command line replace all in the file."""
    texts = [etcd.text(name, "") for name in ("user", "password", "cacert", "cert", "key")]
    try:
        access = EtcdAccess.parse(*texts) if override == NO_ACCESS else override
    except UsageError as error:
        raise UsageError(str(error).replace("--", "etcd.")) from None
    if access != NO_ACCESS and not endpoints:
        raise UsageError(
            "--user, --cacert, --cert, --key: the built-in etcd has no authentication; these are "
            "for an etcd given with --etcd-endpoints (or etcd.endpoints)"
        )
    return access


def _endpoints(etcd: Fields, override: tuple[str, ...]) -> tuple[str, ...]:
    """The URLs of an external etcd; empty for the built-in one."""
    listed = etcd.get("endpoints", [])
    endpoint = {"type": "string", "pattern": _ETCD_ENDPOINT.pattern}
    etcd.declare("endpoints", type="array", items=endpoint)
    if not isinstance(listed, list):
        raise UsageError(f"etcd.endpoints: expected a list of URLs, found {type_name(listed)}")
    is_option = override and override != tuple(map(str, listed))
    where = "--etcd-endpoints" if is_option else "etcd.endpoints"
    for url in override or listed:
        if not isinstance(url, str) or not _ETCD_ENDPOINT.fullmatch(url):
            raise UsageError(f"{where}: {url!r} is not an endpoint (expected http://HOST:PORT)")
    return override or tuple(listed)
