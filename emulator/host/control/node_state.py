"""The result of a node's ``inspect`` method: what its kernel has, and what its daemons want."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Literal, NotRequired, Required, TypedDict

if TYPE_CHECKING:
    from podwire.emulator.base.lapses import LapseRecord
    from podwire.emulator.host.control.container_activity import ContainerActivity
    from podwire.emulator.host.control.dns_review import PodResolver
    from podwire.emulator.host.control.node_changes import NodeChange
    from podwire.emulator.host.control.reasons import Reason

# How the user has started a cluster's components.
Launcher = Literal["up", "terminals", "compose"]

# The values of ``NodeState.link_problems``, each with a predicate for "the link".
LINK_PROBLEMS: Final = {
    "down": "does not pass the nodes' probes",
    "lossy": "loses many packets",
    "flapping": "has failed repeatedly",
    "no-tunnel": "passes probes but no tunnel packets",
    "no-large-packets": "drops full-sized packets (an MTU black hole)",
    "no-forwarding": "leads to a node that does not forward packets",
}


class Device(TypedDict):
    """A network device; ``addresses`` have their prefix lengths."""

    name: str
    kind: str
    up: bool
    carrier: bool
    mac: str
    mtu: int
    addresses: list[str]
    # The bridge of which it is a port, or "".
    master: str
    hairpin: bool
    # Its interface index, and that of a veth's other end.
    index: int
    peer_index: int
    # What a qdisc that ``tc`` added does to packets, such as "loses 30 % of packets", or "".
    qdisc_effect: str
    # Whether clients would notice it; a short delay or a generous rate limit is no fault.
    qdisc_impairs: bool
    qdisc_loses: bool
    # The VNI and UDP port of a VXLAN device; 0 for others.
    vni: int
    port: int
    rx_packets: int
    rx_bytes: int
    rx_dropped: int
    tx_packets: int
    tx_bytes: int
    tx_dropped: int


class PortImpairment(TypedDict):
    """What the interfaces of DNS pods do to port 53; ``loss`` is a percentage."""

    loss: float
    delay_s: float


class Route(TypedDict):
    """A route; ``dst`` is a prefix such as ``0.0.0.0/0``, and ``via`` is "" without a gateway."""

    dst: str
    via: str
    device: str
    type: str
    protocol: str
    table: str


class Neighbour(TypedDict):
    """An ARP entry; ``mac`` is "" while it is unresolved."""

    ip: str
    mac: str
    device: str
    state: str


class ForwardingEntry(TypedDict):
    """The VTEP to which a VXLAN device sends the frames for a MAC address."""

    mac: str
    device: str
    dst: str


class Listener(TypedDict):
    """A listening TCP socket, or an unconnected UDP socket."""

    protocol: str
    address: str
    port: int
    # Whether it is a socket on ``::`` that does not accept IPv4.
    v6only: bool


class Anomaly(TypedDict):
    """The latest connection that the kernel harmed in one way; only recent ones are reported."""

    # "dns-race", "snat-race", "nat-exhausted", "vxlan-checksum" or "invalid-reset".
    kind: str
    # The addresses before translation.
    source: str
    destination: str
    port: int
    # The counter of ``conntrack -S`` that shows it, such as "insert_failed=2", or "".
    counter: str
    # The NAT rule or the device that is responsible; "" if that is unknown.
    culprit: str


class FilteredTraffic(TypedDict):
    """Traffic that the firewall of a namespace would drop or reject, regardless of the peer."""

    # "ndp" is neighbor discovery.
    kind: str
    port: int
    rule: str
    # A command in the namespace that lets the traffic pass.
    repair: str


class NamespaceState(TypedDict):
    """A network namespace."""

    name: str
    devices: list[Device]
    routes: list[Route]
    neighbours: list[Neighbour]
    fdb: list[ForwardingEntry]
    # Including those of real programs, whose ``v6only`` is unknown and reported as False.
    listeners: list[Listener]
    # Whether it is a pod with rules that can send connections to another port, as for a sidecar.
    redirects: bool
    # Whether a command in a shell has added an iptables rule.
    has_user_rules: bool
    # The number of dropped packets, by ``DropReason``.
    drops: dict[str, int]
    # The numeric sysctls that have been set.
    sysctls: dict[str, int]
    # The number of conntrack entries, and its limit.
    conntrack_count: int
    conntrack_max: int
    anomalies: list[Anomaly]
    filtered: list[FilteredTraffic]
    # The addresses that the cluster file or the CNI plugin has assigned, also if they are lost.
    assigned: list[str]
    # What differs from the cluster file, the CNI plugin's work or the kernel's defaults, and what
    # nothing wants; the node's ``mismatches`` are not repeated.  Most deviations are harmless.
    deviations: list[Mismatch]


class Session(TypedDict):
    """A daemon's relationship with a peer: a BGP session, a gossip member, a lease.

    The optional fields belong to one protocol each.  ``podwire status -o json`` prints BGP sessions
    as they are, so these must not have the fields of other protocols.
    """

    daemon: str
    # "BGP", "BFD", "lease", "gossip", "mesh", "API" or "etcd".
    protocol: str
    # The name of the peer's machine, or "" if it is not one of the cluster's.
    peer: str
    address: str
    up: bool
    # The protocol's own word, such as "Established" or "suspect".
    state: str
    # The last error, or "".
    error: str
    # The timer that decides what happens next, such as "BGP hold timer", or "".
    timer: str
    expires_in_s: float
    # The time since the last message from the peer.
    silent_for_s: float
    # Only of BGP: the AS numbers, and whether this end reflects routes to the peer.
    local_as: NotRequired[int]
    peer_as: NotRequired[int]
    is_reflector: NotRequired[bool]
    # Only in ``Wants``, for an entry of a member list that is not a session: "self" for the node's
    # own, and "left" for a member that has left.  They become ``NodeState.member_list``.
    membership: NotRequired[str]
    # Only of a gossip member that is not a node, such as a user's serf agent: its name.
    agent: NotRequired[str]
    # Only of the entry "self": see ``MemberList``.
    relays: NotRequired[bool]
    lost_subnets: NotRequired[list[str]]


class MemberList(TypedDict):
    """The machines that a daemon with a list of all members does not consider members."""

    daemon: str
    # The address at which other nodes can join this one.
    address: str
    # False if the daemon does not run, or has left the cluster itself.
    is_active: bool
    # The machines that it lists as left, and those that it does not list, such as servers.
    left: list[str]
    unknown: list[str]
    # Whether the node relays packets around broken links while the daemon works.
    relays: bool
    # The subnets that the node still claims, although another member keeps them.
    lost_subnets: list[str]


class Outage(TypedDict):
    """Drops of one flow with no successful connection between them; the times are Unix times."""

    first: float
    last: float
    packets: int


class DroppedFlow(TypedDict):
    """The packets of a conversation that a node dropped for one cause."""

    reason: str
    detail: str
    protocol: str
    # The client, what it connected to, and the server after NAT; "" if these were not IP packets.
    source: str
    dialed: str
    dialed_port: int
    destination: str
    port: int
    # Whether the packets were the server's.
    is_reply: bool
    packets: int
    # The Unix times of the first and the last drop.
    first: float
    last: float
    # The latest ones, oldest first, without the drops during this node's own probes.
    outages: list[Outage]
    # The NIC for which received frames were too large, so that it sent no error; or "".
    arrived_at: str


class Mismatch(TypedDict):
    """Something that a daemon wants in the kernel, and that is missing or different there."""

    daemon: str
    # "device", "address", "route", "shadow" (a foreign route or ``ip rule`` that overrides a wanted
    # route), "tunnel", "neighbour", "fdb", "rules" or "sysctl"; not what was lost with a device.
    # Only among ``deviations``: "foreign-route", "foreign-rule" and "foreign-address", with the
    # prefix that they cover; "ip-rule"; "set" for a member; and "default-deny" for the end of a
    # chain, whose ``wanted`` is the rule's number and whose ``repair`` lacks a rule to insert.
    kind: str
    # The device, prefix, address, chain or sysctl.
    subject: str
    # The other machine whose traffic it concerns, or "".
    peer: str
    wanted: str
    # "" if it is missing.
    found: str
    # A command on the node that repairs it; "" if there is none.
    repair: str
    # What differs of a device: "missing", "down", "mac", "mtu", "master" or "hairpin"; else "".
    aspect: str
    # The address of the local pod that it concerns, or "".
    pod: str
    # Why the daemon could not install it, or how a sysctl harms in any case; or "".
    reason: str
    # The device that it belongs to, or "".
    device: str
    # The table of a foreign route, or of a wanted one that is not in the main table; else "".
    table: str
    # The traffic that needs it: "" for that of all pods, "node-addresses", or the "host-ports" or
    # the "egress" of ``pod``.
    affects: str
    # Of a "shadow" that takes the packets of all sources: the prefix that they go to; else "".
    diverted: str
    # Of a "shadow" that is an ip rule: the route that packets take in the rule's table; else "".
    table_route: str


class AddressRouting(TypedDict):
    """How a pod network relays packets for the nodes' own addresses around missing links."""

    # Whether they also take the detours around faults.
    avoids_faults: bool
    # The field of the cluster file that decides this.
    setting: str


class Tunnel(TypedDict):
    """How the pod network reaches the pods of some other nodes."""

    # "vxlan", "ipip", "sleeve", or "direct" for routes without encapsulation.
    kind: str
    device: str
    # The UDP port, or 0.
    port: int
    peers: list[str]


class ProxiedPort(TypedDict):
    """A Service port as kube-proxy last programmed it."""

    # Such as ``default/web``.
    service: str
    # In lower case.
    protocol: str
    cluster_ip: str
    port: int
    node_port: int
    # The ready endpoints, as ``address:port``.
    endpoints: list[str]


class ProxyState(TypedDict):
    """What kube-proxy last programmed, also if it has stopped since."""

    # "iptables" or "nftables"; "" if it has not programmed anything.
    mode: str
    # The newest resource version of the Services and EndpointSlices in its rules.
    version: int
    ports: list[ProxiedPort]


class ControlServer(TypedDict):
    """The API server or etcd; ``name`` is that of its component."""

    name: str
    address: str
    port: int


class Blocked(TypedDict):
    """Traffic that a daemon needs, and that this node's firewall would drop or reject."""

    # Such as "BGP" or "flannel's VXLAN".
    purpose: str
    # The ``Session.protocol`` of the sessions that need it, if there are any.
    session: str
    # What fails without it: "pods", "forwarding", "routes", "api", "kubelet", "node-ports",
    # "clients" for the API server or etcd at this node's address, or "transit" for what a router
    # forwards.
    affects: str
    protocol: str
    port: int
    # "in", "out" or "forward".
    direction: str
    # The other machines that are affected; empty if all of them are.
    peers: list[str]
    rule: str
    # A command on the node that lets the traffic pass.
    repair: str
    # Whether the first packets of a connection pass, and only the later ones are dropped.
    is_data: NotRequired[bool]


class DaemonFault(TypedDict):
    """A daemon that does not work normally."""

    daemon: str
    # "stopped", "crashed", "hung", "slow", or "no-pod" if its DaemonSet has no running pod here.
    state: str
    delay_s: float
    # The file that has made it exit, with the reason; with ``has_last_words``, its last message.
    # It is "" if the daemon has not exited by itself.
    failure: str
    has_last_words: bool


class ImpairedLink(TypedDict):
    """What the NIC does to the packets that it exchanges with some machines."""

    peers: list[str]
    # A predicate, such as "is cut".
    effect: str
    loss: float
    delays: bool


class Misconfigured(TypedDict):
    """See ``podwire.networks.Misconfiguration``."""

    kind: str
    cause: str
    remedy: str
    peers: list[str]
    is_local: bool
    needs_failed_session: bool
    command: list[str]
    restart: list[str]
    further_commands: list[list[str]]
    unless_routed_to: str


class SystemPodState(TypedDict):
    """What a node knows of the DaemonSet whose pod runs its ``daemons``."""

    namespace: str
    name: str
    daemons: list[str]
    # The names of this node's Node, and of the pod that has started on it, or "".
    node: str
    pod: str
    # The command that restarts its pods.
    restart: list[str]
    # A clause for each field of its ConfigMap that has changed since the pod started, as far as the
    # kubelet knows: it reads volumes again once a minute, and variables only for a restart.
    unapplied: list[str]
    # That ConfigMap's name, and the keys as the pod has read them; both are empty if it has not.
    config_map: str
    read: dict[str, str | None]
    # Each setting of the pod without effect, with what happens instead.
    ignored: list[str]
    # The settings that the cluster's state keeps from applying, each with what to do.
    overruled: list[Reason]
    # Why it rejects its settings, if it does; the cause is a clause.
    failure: Reason | None
    # The command that installs the DaemonSet; empty if it has a pod on this node.
    create: list[str]
    # If the user installs it: the URL of upstream's manifest, and whether none of its pods has run
    # since the node booted.  Otherwise "" and False.
    manifest: str
    is_awaited: bool
    # The name, DaemonSet and manifest of each network that the user may install instead.
    alternatives: list[tuple[str, str, str]]
    launcher: Launcher


class SharedSettings(TypedDict):
    """The settings of a daemon that must be equal on all nodes that report them."""

    daemon: str
    values: dict[str, str]
    # This node's part of the commands that make all nodes agree.
    repair: list[list[str]]


class BalancerSettings(TypedDict):
    """The cluster file's ``loadBalancerPool`` and ``loadBalancerMode``."""

    pools: list[str]
    mode: str
    # Whether the pod network has the sessions with the routers, in place of MetalLB.
    is_delegated: bool


class Conversation(TypedDict):
    """The packets between a client and a server's port in one interval, in both directions."""

    protocol: str
    client: str
    # The address that the client asked for, which differs from ``server`` after DNAT.
    address: str
    server: str
    port: int
    packets: int
    bytes: int
    drops: int
    # Those of the packets that the server sent.
    replies: int
    # The TCP connections that the server refused, and those whose clients gave up on a response.
    refused: int
    abandoned: int


class Counters(TypedDict):
    """The totals of a machine since it has started."""

    # The bytes that each NIC has received and sent.
    nic_bytes: dict[str, int]
    # The packets that it has dropped for reasons that indicate a problem.
    drops: int


class NodeReport(TypedDict):
    """What has happened on a machine since its previous report."""

    # Whether its ``NodeState`` differs in more than counters and timers.
    has_changed: bool
    # Whether that state counts further dropped packets or failed calls.
    has_failures: bool
    conversations: list[Conversation]
    counters: Counters


class ForeignCni(TypedDict):
    """A CNI configuration that a node uses instead of the one that its pod network installs."""

    file: str
    # False if only running pods remain of it.
    is_first: bool
    # Whether the pod network's plugin still assigns the addresses.
    has_network_plugin: bool
    # The types that have no program.
    missing_plugins: list[str]
    # The addresses of the running pods that it has connected.
    pod_ips: list[str]


class VersionState(TypedDict):
    """The part of a node's state that depends on the IP version."""

    # The root namespace is first.
    namespaces: list[NamespaceState]
    sessions: list[Session]
    # By protocol, the numbers of sessions that are up and of all; ``brief`` omits none here.
    session_counts: dict[str, list[int]]
    mismatches: list[Mismatch]
    # The ranges from which the node's pods get addresses.
    subnets: list[str]
    tunnels: list[Tunnel]
    blocked: list[Blocked]


class UnansweredConnection(TypedDict):
    """A TCP connection that no rule has translated to an endpoint, and that has got no reply."""

    source: str
    dialed: str
    age_s: float


class NodeHistory(TypedDict):
    """What has happened on a machine, oldest first; ``now`` is its own Unix time."""

    now: float
    drops: list[DroppedFlow]
    # The start and the end of each period in which it sent or traced probes.
    probed: list[tuple[float, float]]
    unanswered: list[UnansweredConnection]
    lapses: list[LapseRecord]
    containers: list[ContainerActivity]
    # When the last injected fault ended; ``now`` while one is active, and 0 if there was none.
    faulty_until: float
    changes: list[NodeChange]


class NodeState(VersionState):
    """A node or client at one moment, with the kernel's state of the primary IP version."""

    name: str
    # The state for "4" and "6", as far as the cluster has them; empty in a cluster without IPv6.
    versions: dict[str, VersionState]
    # The state of each unit, as ``systemctl`` shows it.
    daemons: dict[str, str]
    proxy: ProxyState
    # For each node that is not directly reachable, the first relay on the path to it.
    detours: dict[str, str]
    # Why the daemon has chosen a detour, by peer.
    detour_reasons: dict[str, str]
    # The links that this node's daemon reports as broken, by peer; see ``LINK_PROBLEMS``.
    link_problems: dict[str, str]
    # None unless its pod network relays packets for the nodes' own addresses.
    address_routing: AddressRouting | None
    # None unless its pod network keeps a list of all members.
    member_list: MemberList | None
    daemon_faults: list[DaemonFault]
    links: list[ImpairedLink]
    misconfigurations: list[Misconfigured]
    system_pods: list[SystemPodState]
    # The ranges from which pods get addresses; empty if they are those of the cluster file.
    pod_ranges: list[str]
    # Those that the node's daemons reach over the emulated network.
    servers: list[ControlServer]
    shared_settings: list[SharedSettings]
    balancer: BalancerSettings
    # Whether its pod network enforces NetworkPolicies.
    enforces_policies: bool
    dns_port: PortImpairment
    resolvers: list[PodResolver]
    # The domain in the search path of its pods; "" without a kubelet.
    cluster_domain: str
    # Why its CNI configuration cannot be read, with the name of the file; None if it can.
    cni_error: str | None
    # If it has no CNI configuration: the file that its pod network installs; else None.
    missing_cni_file: str | None
    foreign_cni: ForeignCni | None
    # If its /etc/resolv.conf has no name server: the address that belongs there; else "".
    missing_name_server: str
    # The names of its pods by those of their network namespaces, as the kubelet knows them.
    pod_names: dict[str, str]
    # None unless it was requested.
    history: NodeHistory | None


class ProtocolEvent(TypedDict, total=False):
    """An event of a routing protocol, as users read it in the protocol stream.

    Each ``kind`` has only the fields that docs/status.md lists for it.
    """

    t: Required[float]
    kind: Required[str]
    node: str
    peer: str
    text: str
    tone: str
    routine: bool
    state: str
    source: str
    update: str
    via: str
    label: str
    since: float
    until: float
    count: int
    links: list[dict[str, object]]
    others: list[str]
    subnets: list[str]
    local_as: int
    expires_in: float
