"""Reads and validates the cluster file; docs/cluster-file.md lists its fields.

Every field has a default, and unknown fields are errors.  To add a field, read it through
``Fields`` and describe it in ``field_descriptions.py``; ``make generate`` then adds it to the
JSON Schema and the reference.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, Final

from podwire.agents import networks
from podwire.emulator.base.eras import ERAS, MODERN, find_era
from podwire.emulator.base.errors import UsageError
from podwire.emulator.cluster.spec.addons import DEFAULT_ADDONS, Addons, read_addons
from podwire.emulator.cluster.spec.balancer_pool import read_pool
from podwire.emulator.cluster.spec.clients import client_addresses, read_client_count
from podwire.emulator.cluster.spec.conflicts import address_ranges, check_conflicts
from podwire.emulator.cluster.spec.default_networks import (
    FIRST_NODE_OFFSET,
    SPANNING_NODES,
    default_node_network,
    default_pod_cidr6,
    with_default_pod_cidr,
)
from podwire.emulator.cluster.spec.external_dns import read_external_dns
from podwire.emulator.cluster.spec.fabric.reading import read_layout
from podwire.emulator.cluster.spec.fields import PREFIX_PATTERN, TOP, Fields, type_name
from podwire.emulator.cluster.spec.image_settings import read_image_settings
from podwire.emulator.cluster.spec.ip_families import (
    NodeSegment,
    in_order,
    parse_pair,
    parse_range,
    read_families,
    read_ranges,
)
from podwire.emulator.cluster.spec.names import (
    CLUSTER_NAME,
    MAX_NAME,
    ROLES,
    SPANNING_ROLES,
    check_cluster_name,
)
from podwire.emulator.cluster.spec.node_spec import (
    MAX_NODES,
    NODE_NAME,
    NodeSpec,
    client_spec,
    read_node,
    read_nodes,
)
from podwire.emulator.cluster.spec.proxy_mode import read_mode
from podwire.emulator.cluster.spec.timings import DEFAULT_TIMINGS, Timings, read_timings
from podwire.emulator.cluster.spec.zones import NO_ZONES, Zones, read_zones
from podwire.emulator.net.addr import Prefix, format_ip
from podwire.emulator.net.topology import Address
from podwire.etcd.core.access import NO_ACCESS, EtcdAccess

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.agents.kubeproxy.core.model import Mode
    from podwire.agents.pod_network import Network
    from podwire.emulator.base.eras import Era
    from podwire.emulator.cluster.spec.fabric.layout import Fabric, Layout

API_VERSION: Final = "podwire.dev/v1alpha1"

DEFAULT_NODE_COUNT: Final = 3
# Up to so many nodes, control traffic is emulated by default.  It takes a tenth of a second of
# CPU time per node, so that a cluster of 5 starts 0.2 s later, and one of 100 would 4 s.
MAX_EMULATED_CONTROL: Final = 5
CONTROL_TRAFFIC: Final = ("auto", "emulated", "host")
_ETCD_ENDPOINT: Final = re.compile(r"(https?://)?[^\s/,]+:[0-9]{1,5}/?")

# What Kubernetes calls a node: its host name, or its address as CoreOS' scripts have it.
NODE_NAMES: Final = ("hostname", "address")


@dataclass(frozen=True, slots=True)
class ClusterSpec:
    """A validated cluster file; addresses are integers, ``node_ports`` is inclusive."""

    name: str
    network: Network
    service_cidr: Prefix
    node_ports: tuple[int, int]
    node_network: Prefix
    gateway: int
    control_plane_ip: int
    etcd_ip: int
    etcd_endpoints: tuple[str, ...]
    nodes: tuple[NodeSpec, ...]
    docker_bridge: Address | None = None
    etcd_access: EtcdAccess = NO_ACCESS
    # Requests to the API server and etcd and BGP sessions take the emulated network.
    emulates_control: bool = True
    # Other users of the host can use servers without credentials, such as etcd.
    is_open: bool = False
    # Cluster DNS is installed; names outside the cluster are resolved by the host.
    dns: bool = True
    external_dns: bool | tuple[str, int] = False
    era: Era = MODERN
    # What Kubernetes calls its nodes, one of NODE_NAMES.
    node_names: str = "hostname"
    timings: Timings = DEFAULT_TIMINGS
    # The API server authorizes requests with RBAC.
    rbac: bool = False
    # What Services of type LoadBalancer get their addresses from.
    balancer_pool: Prefix | None = None
    # Where images come from that are not built in: "local" for loaded ones, "registry" for
    # these and what registries have, "kind" for those of ``podwire kind load``, "" for none.
    image_source: str = ""
    # Directories of the host below which real containers may mount a hostPath.
    host_paths: tuple[str, ...] = ()
    # What kube-proxy programs on nodes.
    proxy_mode: Mode = "iptables"
    addons: Addons = DEFAULT_ADDONS
    zones: Zones = NO_ZONES
    # Machines outside the cluster, on the nodes' segment.
    clients: tuple[NodeSpec, ...] = ()
    # kube-proxy and the network's daemons run as DaemonSets.
    system_pods: bool = False
    # Containers whose image is unavailable run a stand-in.
    has_stand_ins: bool = False
    # Other machines can join; ``nodes`` are this machine's, and there may be none.
    spans_machines: bool = False
    # None if all machines share one segment.  Otherwise ``node_network`` is the management network,
    # which has only the gateway and the servers.
    fabric: Fabric | None = None
    routers: tuple[NodeSpec, ...] = ()
    # How the addresses of ``balancer_pool`` are announced: "l2" or "bgp".
    balancer_mode: str = "l2"
    # The IP versions of pods and Services, primary first.  Machines always have IPv4, too.  Without
    # 4, ``service_cidr`` is unused; without 6, the following fields are unset.
    families: tuple[int, ...] = (4,)
    service_cidr6: Prefix | None = None
    node_network6: Prefix | None = None
    gateway6: int = 0
    balancer_pool6: Prefix | None = None

    @property
    def ip_family(self) -> str:
        """The cluster file's ``ipFamily``."""
        return "dual" if len(self.families) > 1 else f"ipv{self.families[0]}"

    @property
    def service_cidrs(self) -> tuple[Prefix, ...]:
        """The ranges of ClusterIPs, primary first."""
        return in_order(self.families, self.service_cidr, self.service_cidr6)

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


def load_spec(
    text: str | None,
    *,
    name: str | None = None,
    nodes: int | list[Mapping[str, Any]] | None = None,
    network: str | None = None,
    pod_cidr: str | None = None,
    etcd_endpoints: tuple[str, ...] = (),
    etcd_access: EtcdAccess = NO_ACCESS,
    is_open: bool = False,
    dns: bool | None = None,
    era: str | None = None,
    rbac: bool = False,
    control_traffic: str | None = None,
    clients: int | None = None,
    zones: int | Mapping[str, Any] | None = None,
    racks: int | Sequence[Any] | None = None,
    system_pods: bool = False,
    timings: Mapping[str, Any] | None = None,
    images: Mapping[str, Any] | None = None,
    changed_nodes: Sequence[Mapping[str, Any]] = (),
    spans_machines: bool = False,
    ip_family: str | None = None,
) -> ClusterSpec:
    """Parse the text of a cluster file (None: an empty one); the other arguments override fields.

    ``changed_nodes`` are all nodes after some were added or removed; the networks stay the same.
    Raises UsageError with the field's path.
    """
    document = _document(text) if text else {}
    _reject_other_tools(document)
    top = Fields(document, TOP)
    if (version := top.text("apiVersion", API_VERSION)) != API_VERSION:
        hint = "; use 'kubectl apply -f' for Kubernetes objects" if "metadata" in top else ""
        raise UsageError(f"apiVersion: {version!r} is not supported (use {API_VERSION}{hint})")
    if (kind := top.text("kind", "Cluster")) != "Cluster":
        raise UsageError(f"kind: {kind!r} is not supported (use Cluster)")
    name_in_file = top.text("name", "podwire")
    cluster_name = name or name_in_file
    check_cluster_name(cluster_name)
    listed = top.get("nodes", DEFAULT_NODE_COUNT)
    zone_spec = read_zones(top, zones)
    layout = read_layout(top, racks, zone_spec)
    if layout is not None and spans_machines:
        raise UsageError("--listen: racks, routers and links on many machines are not emulated")
    if layout is not None and "nodes" not in top:
        listed = layout.node_count(listed)
    asked = listed if nodes is None else nodes
    size = SPANNING_NODES if spans_machines else asked
    network_value = top.get("network", {})
    families, service_cidr, service_cidr6 = read_families(top, ip_family)
    network_spec = _network(network_value, network, pod_cidr, size, layout, families)
    node_net = Fields(top.get("nodeNetwork", {}), "nodeNetwork")
    segment = NodeSegment.read(node_net, default_node_network(size), has_ipv6=6 in families)
    node_network, gateway = segment.cidr, segment.gateway
    control_plane = Fields(top.get("controlPlane", {}), "controlPlane")
    control_plane_ip = control_plane.ip("ip", node_network.network + 101)
    control_plane.refuse_unknown()
    etcd = Fields(top.get("etcd", {}), "etcd")
    etcd_ip = etcd.ip("ip", node_network.network + 51)
    endpoints = _endpoints(etcd.get("endpoints", []), etcd_endpoints)
    access = _access(etcd, etcd_access, endpoints)
    etcd.refuse_unknown()
    node_ports = top.ports("nodePortRange", "30000-32767")
    docker_bridge = None
    if "dockerBridge" in top:
        docker_bridge = Address(*top.interface("dockerBridge", 0, 16))
    else:
        top.get("dockerBridge", None)
    dns_in_file = top.boolean("dns", default=True)
    external_dns = read_external_dns(top)
    traffic_in_file = top.choice("controlTraffic", "auto", CONTROL_TRAFFIC)
    control_traffic = control_traffic or traffic_in_file
    era_in_file = top.choice("era", MODERN.name, tuple(ERAS))
    open_in_file = top.boolean("open", False)
    node_names = top.choice("nodeNames", "hostname", NODE_NAMES)
    timers = read_timings(top.overridden("timings", timings))
    rbac_in_file = top.boolean("rbac", default=False)
    system_pods_in_file = top.boolean("systemPods", default=False)
    image_settings = read_image_settings(top.overridden("images", images))
    behaviors = find_era(era or era_in_file)
    if 6 in families and not behaviors.has_ipv6:
        raise UsageError(f"ipFamily: the era {behaviors.name} has no IPv6; use ipv4, or era modern")
    proxy_mode = read_mode(Fields(top.get("kubeProxy", {}), "kubeProxy"), behaviors)
    client_count = read_client_count(top, clients)
    client_specs: tuple[NodeSpec, ...] = ()
    routers: tuple[NodeSpec, ...] = ()
    fabric = None
    if layout is None:
        has_none = spans_machines and asked in (0, []) and asked is not False
        asked_specs = () if has_none else read_nodes(asked, segment, zone_spec)
        node_specs = asked_specs
        if changed_nodes:
            node_specs = read_nodes(list(changed_nodes), segment, zone_spec)
    else:
        from podwire.emulator.cluster.spec.fabric.machines import Site, routed_machines

        services = in_order(families, service_cidr, service_cidr6)
        ranges = address_ranges(network_spec, services, segment, docker_bridge)
        site = Site(segment, zone_spec, client_count, ranges)
        node_specs, client_specs, routers, fabric = routed_machines(
            layout, site, asked, changed_nodes
        )
    if not (changed_nodes or spans_machines):
        network_spec.check_nodes({node.name for node in node_specs})
    machines = [gateway, control_plane_ip, etcd_ip]
    machines += [segment.gateway6, segment.address6(control_plane_ip)] if 6 in families else []
    machines += [ip for each in (*node_specs, *client_specs, *routers) for ip in each.addresses]
    subnets = (node_network, segment.cidr6)
    if fabric is not None:
        subnets = (node_specs[0].network, node_specs[0].network6)
    mode, pool, pool6 = read_pool(
        top,
        in_order(families, *subnets),
        machines,
        layout,
        by_default=behaviors.has_default_balancer_pool,
    )
    addons = read_addons(Fields(top.get("addons", {}), "addons"))
    if client_count and layout is None:
        # Clients keep their addresses when nodes of the file are removed.
        every_node = (*node_specs, *asked_specs)
        taken = {*machines, *(ip for node in every_node for ip in (node.ip, node.gateway))}
        client_specs = tuple(
            client_spec(f"client-{at}", ip, segment)
            for at, ip in enumerate(client_addresses(client_count, node_network, taken, pool))
        )
    _declare_custom_fields(top, etcd)
    top.refuse_unknown()
    spec = ClusterSpec(
        cluster_name,
        network_spec,
        service_cidr,
        node_ports,
        node_network,
        gateway,
        control_plane_ip,
        etcd_ip,
        endpoints,
        node_specs,
        docker_bridge,
        access,
        control_traffic == "emulated"
        or (control_traffic == "auto" and len(node_specs) <= MAX_EMULATED_CONTROL),
        is_open or open_in_file,
        dns_in_file if dns is None else dns,
        external_dns,
        behaviors,
        node_names,
        timers,
        rbac or rbac_in_file,
        pool,
        image_settings.source,
        image_settings.host_paths,
        proxy_mode,
        addons,
        zone_spec,
        client_specs,
        system_pods or system_pods_in_file,
        image_settings.has_stand_ins,
        spans_machines,
        fabric,
        routers,
        mode,
        families,
        service_cidr6,
        segment.cidr6,
        segment.gateway6,
        pool6,
    )
    check_conflicts(spec)
    return spec


def _declare_custom_fields(top: Fields, etcd: Fields) -> None:
    """Declare for the schema what this module checks without the methods of ``Fields``."""
    top.declare("apiVersion", enum=(API_VERSION,))
    top.declare("kind", enum=("Cluster",))
    top.declare("name", pattern=CLUSTER_NAME.pattern, maxLength=MAX_NAME)
    top.declare("dockerBridge", type="string", pattern=PREFIX_PATTERN)
    top.declare("nodes", type=("integer", "array"), minimum=1, maximum=MAX_NODES)
    top.declare("nodes", minItems=1, maxItems=MAX_NODES)
    # A string in the list is a node's name.
    top.declare("nodes", items={"type": ("string", "object"), "pattern": NODE_NAME.pattern})
    endpoint = {"type": "string", "pattern": _ETCD_ENDPOINT.pattern}
    etcd.declare("endpoints", type="array", items=endpoint)


def has_name(text: str | None) -> bool:
    """Return whether a cluster file names its cluster; raises UsageError if it is not YAML."""
    document = _document(text) if text else {}
    return isinstance(document, dict) and document.get("name") is not None


def _document(text: str) -> Any:
    try:
        # Without a cluster file the parser is a tenth of the command's imports.
        from podwire.emulator.base.files.yamltext import load_yaml

        documents = [each for each in load_yaml(text, repeated_keys=True) if each is not None]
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
    from podwire.emulator.cluster.spec.other_tools import translate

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


def with_node(spec: ClusterSpec, name: str, ip: str, rack: str = "") -> ClusterSpec:
    """The cluster with one more node; empty values are chosen as for a cluster file.

    After ``kube-1`` comes ``kube-2``, in the rack or zone with the fewest nodes.  Raises
    UsageError if the name or the address is taken.
    """
    taken = {node.name for node in spec.machines}
    addresses = {node.ip for node in spec.machines}
    index = len(spec.nodes)
    if len(spec.nodes) >= MAX_NODES:
        raise UsageError(f"a cluster has at most {MAX_NODES} nodes")
    numbered = re.fullmatch(r"(.+-)\d+", spec.nodes[-1].name) if spec.nodes else None
    begin = numbered[1] if numbered else "node-"
    while (not name and f"{begin}{index}" in taken) or (
        "." not in ip and spec.node_network.network + FIRST_NODE_OFFSET + index in addresses
    ):
        index += 1
    entry = {"name": name or f"{begin}{index}"} | ({"ip": ip} if ip else {})
    entry |= {"rack": rack} if rack else {}
    try:
        if spec.fabric is None:
            if zone := spec.zones.emptiest(node.zone for node in spec.nodes):
                entry["zone"] = zone
            node = read_node(entry, index, spec.segment, spec.zones)
        else:
            from podwire.emulator.cluster.spec.fabric.machines import Site, add_node

            ranges = address_ranges(
                spec.network, spec.service_cidrs, spec.segment, spec.docker_bridge
            )
            site = Site(spec.segment, spec.zones, len(spec.clients), ranges)
            node = add_node(spec.fabric.layout, site, spec.nodes, entry)
        wanted = replace(spec, nodes=(*spec.nodes, node))
        check_conflicts(wanted)
    except UsageError as error:
        raise UsageError(str(error).replace(f"nodes[{index}].", "").replace(
            f"nodes[{len(spec.nodes)}].", "")) from None  # fmt: skip
    return wanted


def _network(
    value: object,
    type_override: str | None,
    cidr_override: str | None,
    nodes: object,
    layout: Layout | None,
    families: tuple[int, ...],
) -> Network:
    """Read ``network``, a name or a mapping; options of the command line override its fields."""
    fields = Fields({"type": value} if isinstance(value, str) else value, "network")
    in_file = fields.text("type", networks.DEFAULT)
    kind = networks.find(type_override or in_file)
    for version in families:
        if version not in kind.families:
            raise UsageError(
                f"ipFamily: the pod network {kind.name} does not support IPv{version}; use "
                f"ipv{kind.families[0]}, or another network"
            )
    given = read_ranges(fields, "podCIDR", kind.default_pod_cidr, families)
    if cidr_override is not None:
        given |= parse_pair(cidr_override, "--pod-cidr", families, parse_range)
    if 4 in given:
        network = kind.read(fields, given[4])
    else:
        network = with_default_pod_cidr(kind, fields, nodes)
    fields.refuse_unknown()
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


def _endpoints(listed: object, override: tuple[str, ...]) -> tuple[str, ...]:
    """The URLs of an external etcd; empty for the built-in one."""
    if not isinstance(listed, list):
        raise UsageError(f"etcd.endpoints: expected a list of URLs, found {type_name(listed)}")
    where = "--etcd-endpoints" if override else "etcd.endpoints"
    for url in override or listed:
        if not isinstance(url, str) or not _ETCD_ENDPOINT.fullmatch(url):
            raise UsageError(f"{where}: {url!r} is not an endpoint (expected http://HOST:PORT)")
    return override or tuple(listed)
