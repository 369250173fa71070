"""A ``Finding``: the result of a diagnosis, as users see it.

Its cause is one sentence of the form "PROBLEM, so CONSEQUENCE.", such as "node-0 lacks the route to
10.244.1.0/24, so it cannot reach the pods on node-1."  The two parts are also kept separately,
because a later step often knows a more specific consequence; see ``causing``.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from enum import IntEnum, StrEnum
from typing import Any, NamedTuple

from podwire.diagnosis.core.model.change import Change  # noqa: TC001 - for get_type_hints
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text.printable import printable
from podwire.emulator.host.control.node_changes import ChangeKey, Deletion


class FindingKind(StrEnum):
    """The stable identifier of a kind of finding; each member equals its string.

    [Finding kinds](findings.md) lists them.  A pod network plug-in can report further kinds.
    """

    # The comments below are the text of docs/findings.md.
    # Machines and daemons
    MACHINE_DOWN = "machine-down"  # A machine or server does not respond.
    MACHINE_SLOW = "machine-slow"  # A machine or server pauses.
    MACHINE_LOST = "machine-lost"  # A real machine of the cluster is unreachable.
    DAEMON_STOPPED = "daemon-stopped"  # A daemon was stopped.
    DAEMON_CRASHED = "daemon-crashed"  # A daemon has crashed.
    DAEMON_HUNG = "daemon-hung"  # A daemon hangs.
    DAEMON_SLOW = "daemon-slow"  # A daemon is slow.
    DAEMON_NO_POD = "daemon-no-pod"  # A daemon's DaemonSet has no pod on a node.
    NETWORK_NOT_INSTALLED = "network-not-installed"  # The pod network has yet to be installed.
    NODE_UNREGISTERED = "node-unregistered"  # A running node has no Node object.
    SESSION_DOWN = "session-down"  # A session with a peer or server is down.
    CLUSTER_SPLIT = "cluster-split"  # Running nodes are not in each other's gossip member lists.
    # Links and devices
    LINK = "link"  # A link fault affects a probe or a pod.
    LINK_CUT = "link-cut"  # Machines are partitioned.
    LINK_IMPAIRED = "link-impaired"  # A link between machines is degraded.
    LINK_LOSS = "link-loss"  # The cluster file makes a link lose packets.
    LINK_BROKEN = "link-broken"  # A routing daemon reports a link or relay that does not work.
    NO_LINK = "no-link"  # The topology lacks a link that nothing can replace; not a fault.
    NIC_DOWN = "nic-down"  # A network interface is down.
    NIC_ADDRESS = "nic-address"  # A network interface has lost its address.
    NO_CARRIER = "no-carrier"  # A network interface has no carrier.
    DEVICE_DOWN = "device-down"  # A tunnel, bridge or veth is down.
    DEVICE_MISSING = "device-missing"  # A tunnel device is gone.
    BRIDGE_MISSING = "bridge-missing"  # The bridge of a node's pods is gone.
    POD_DETACHED = "pod-detached"  # A pod's veth is not in the bridge.
    HAIRPIN_OFF = "hairpin-off"  # A pod's bridge port has hairpin mode off.
    QDISC = "qdisc"  # A qdisc impairs a device.
    MTU = "mtu"  # The MTUs on a path differ.
    MTU_BLACK_HOLE = "mtu-black-hole"  # A firewall hides a tunnel's small MTU.
    # Firewalls and NAT
    FIREWALL_DROP = "firewall-drop"  # A rule drops or rejects packets.
    NDP_FILTERED = "ndp-filtered"  # A firewall drops IPv6 neighbor discovery.
    FOREIGN_NAT = "foreign-nat"  # A user's NAT rule diverts packets.
    CONNTRACK_FULL = "conntrack-full"  # The conntrack table is full.
    NAT_EXHAUSTED = "nat-exhausted"  # NAT has no free source port.
    SNAT_RACE = "snat-race"  # Masqueraded connections race for a source port.
    DNS_RACE = "dns-race"  # Parallel DNS queries race in conntrack.
    INVALID_RESET = "invalid-reset"  # Untranslated out-of-window segments cause resets.
    UNTRANSLATED_REPLY = "untranslated-reply"  # A reply bypasses its request's NAT.
    BRIDGE_NF_CALL = "bridge-nf-call"  # Bridged packets bypass iptables.
    # Routes, addresses and tunnels
    ROUTE_MISSING = "route-missing"  # A machine or pod lacks a route.
    NO_DEFAULT_ROUTE = "no-default-route"  # A node has no default route.
    STRAY_ROUTE = "stray-route"  # A route misdirects or discards packets.
    ROUTING_LOOP = "routing-loop"  # Routers or nodes forward packets in a loop.
    WRONG_NEXT_HOP = "wrong-next-hop"  # The next hop of a route is not a neighbor.
    ASYMMETRIC_PATH = "asymmetric-path"  # A node drops packets because the reverse path differs.
    NOT_FORWARDING = "not-forwarding"  # IP forwarding is off.
    RP_FILTER = "rp-filter"  # Reverse path filtering drops packets.
    TTL_EXPIRED = "ttl-expired"  # A sender's TTL is too low.
    PINGS_IGNORED = "pings-ignored"  # A sysctl disables replies to pings.
    DUPLICATE_ADDRESS = "duplicate-address"  # Several machines or pods have the same address.
    STRAY_ADDRESS = "stray-address"  # A namespace has another one's address.
    ADDRESS_MISSING = "address-missing"  # A running pod has lost its address.
    WRONG_NEIGHBOUR = "wrong-neighbour"  # A neighbor entry has a wrong MAC address.
    NO_NEIGHBOUR = "no-neighbour"  # Nothing replies to ARP or neighbor discovery for an address.
    WRONG_TUNNEL_END = "wrong-tunnel-end"  # A tunnel leads to a wrong address.
    TUNNEL_MISMATCH = "tunnel-mismatch"  # The two ends of a tunnel disagree.
    BAD_CHECKSUM = "bad-checksum"  # VXLAN packets have a wrong checksum.
    # Kernel state that differs from what a daemon wants
    DEVICE_MISMATCH = "device-mismatch"  # A device or its settings.
    ADDRESS_MISMATCH = "address-mismatch"  # An address.
    ROUTE_MISMATCH = "route-mismatch"  # A route.
    SHADOW_MISMATCH = "shadow-mismatch"  # A route that another route overrides.
    NEIGHBOUR_MISMATCH = "neighbour-mismatch"  # A neighbor entry.
    FDB_MISMATCH = "fdb-mismatch"  # A tunnel's forwarding entry.
    RULES_MISMATCH = "rules-mismatch"  # Packet filter rules.
    SYSCTL_MISMATCH = "sysctl-mismatch"  # A sysctl.
    # Settings of the pod network
    WRONG_INTERFACE = "wrong-interface"  # A daemon uses the wrong interface.
    WRONG_PUBLIC_IP = "wrong-public-ip"  # flannel announces a wrong address.
    WRONG_BGP_ADDRESS = "wrong-bgp-address"  # Calico uses a wrong address for BGP.
    CALICO_NODE_MISSING = "calico-node-missing"  # Calico's datastore lacks a running node.
    WRONG_AS_NUMBER = "wrong-as-number"  # BGP peers disagree about an AS number.
    NO_BGP_PEERS = "no-bgp-peers"  # A node has no BGP peers.
    NO_BGP_PASSWORD = "no-bgp-password"  # A BGP password is unavailable.
    NO_TUNNEL_ACROSS_ROUTER = "no-tunnel-across-router"  # Nodes in different subnets lack a tunnel.
    TUNNEL_TO_ROUTER = "tunnel-to-router"  # A route tunnels packets to a router.
    SETTING_NOT_APPLIED = "setting-not-applied"  # A setting or manifest has no effect on a daemon.
    NETWORK_IDLE = "network-idle"  # A manifest installs a network that does not run.
    NO_POD_NETWORK = "no-pod-network"  # The network plugin cannot connect pods.
    NO_FREE_ADDRESS = "no-free-address"  # A node has no free pod address.
    STALE_SUBNET = "stale-subnet"  # A node's pods are in a subnet whose lease it has lost.
    RING_CONFLICT = "ring-conflict"  # Weave's peers disagree on the owners of addresses.
    NO_FREE_SUBNET = "no-free-subnet"  # A node lacks its own pod subnet, as none is free.
    # Pods and workloads
    POD_STARTING = "pod-starting"  # A pod is still starting.
    POD_STUCK = "pod-stuck"  # A pod has been starting for minutes, or pods wait for each other.
    POD_TERMINATING = "pod-terminating"  # A pod is terminating.
    POD_UNREADY = "pod-unready"  # A pod has been unready for 20 s, without a finding (a note).
    POD_DELETION_OVERDUE = "pod-deletion-overdue"  # A deleted pod does not go away (a note).
    POD_FINISHED = "pod-finished"  # A pod has ended and will not restart.
    POD_FAULT = "pod-fault"  # A pod has an injected fault.
    POD_NODE_DOWN = "pod-node-down"  # A pod's node is down or not ready.
    POD_NODE_MISSING = "pod-node-missing"  # A pod's node does not exist.
    POD_UNSCHEDULABLE = "pod-unschedulable"  # A pod cannot be scheduled.
    POD_REJECTED = "pod-rejected"  # The kubelet rejected a pod.
    POD_SANDBOX = "pod-sandbox"  # A pod cannot get a network sandbox.
    POD_VOLUME = "pod-volume"  # A volume cannot be mounted.
    POD_IMAGE = "pod-image"  # An image cannot be pulled.
    POD_CONFIGURATION = "pod-configuration"  # A container cannot be created.
    POD_CRASH = "pod-crash"  # A container keeps exiting.
    POD_PROBE = "pod-probe"  # A container's probe fails.
    POD_PROBE_FAMILY = "pod-probe-family"  # A server lacks its probe's IP family.
    POD_GATE = "pod-gate"  # A readiness gate is not satisfied.
    NO_ADDRESS = "no-address"  # A pod has no address yet.
    STAND_IN = "stand-in"  # A stand-in replaces an unavailable image.
    NO_LISTENER = "no-listener"  # Nothing listens on a port.
    LISTENER_ADDRESS = "listener-address"  # A server listens on another address.
    LISTENER_FAMILY = "listener-family"  # A server listens on the other IP family.
    SCALED_TO_ZERO = "scaled-to-zero"  # A workload has zero replicas.
    PODS_NOT_CREATED = "pods-not-created"  # A workload cannot create pods.
    ROLLOUT_PAUSED = "rollout-paused"  # A paused workload has no pods.
    NO_MATCHING_NODE = "no-matching-node"  # A DaemonSet matches no node.
    # Services
    NO_SELECTOR = "no-selector"  # A Service has neither selector nor endpoints.
    SELECTOR_MISMATCH = "selector-mismatch"  # A selector matches no pod.
    SELECTOR_NAMESPACE = "selector-namespace"  # The matching pods are in another namespace.
    ENDPOINTS_STALE = "endpoints-stale"  # A ready pod is not an endpoint yet.
    ENDPOINTS_NOT_READY = "endpoints-not-ready"  # No manual endpoint is ready.
    ENDPOINTS_PORT_NAME = "endpoints-port-name"  # Manual endpoints have another port name.
    ENDPOINTS_FAMILY = "endpoints-family"  # The endpoints have the other IP family.
    ENDPOINT_ADDRESS = "endpoint-address"  # A manual endpoint has an unusable address.
    ENDPOINT_CLOSED = "endpoint-closed"  # Only some endpoints listen on the port.
    WRONG_ENDPOINT = "wrong-endpoint"  # An endpoint responds differently from the others.
    ADDRESS_CAPTURED = "address-captured"  # An external IP or a host port takes other traffic.
    TARGET_PORT = "target-port"  # The pods do not listen on the targetPort.
    TARGET_PORT_NAME = "target-port-name"  # No container declares the named targetPort.
    SERVICE_PORT = "service-port"  # A Service does not have the port.
    SERVICE_PROTOCOL = "service-protocol"  # The port has another protocol.
    SERVICE_PING = "service-ping"  # A Service does not reply to pings.
    SERVICE_FAMILY = "service-family"  # A Service lacks the client's IP family.
    HEADLESS_PORT = "headless-port"  # A headless Service does not map ports.
    NODE_PORT = "node-port"  # The port is not a node port.
    HOST_PORT = "host-port"  # A host port is on another node or address, or is not forwarded.
    TRAFFIC_POLICY = "traffic-policy"  # A Local traffic policy finds no endpoint.
    SOURCE_RANGES = "source-ranges"  # loadBalancerSourceRanges excludes the client.
    SERVICE_BYPASSED = "service-bypassed"  # A rule bypasses kube-proxy's rules.
    NO_SERVICE_RULE = "no-service-rule"  # No rule of kube-proxy matched.
    LOAD_BALANCER_PENDING = "load-balancer-pending"  # A LoadBalancer Service gets no address.
    LOAD_BALANCER_FALLBACK = "load-balancer-fallback"  # MetalLB's pools cannot serve a Service.
    NOT_ANNOUNCED = "not-announced"  # No node announces an external address.
    LAYER_2_BEHIND_ROUTER = "layer-2-behind-router"  # ARP announcements do not cross a router.
    OUTSIDE_CLUSTER = "outside-cluster"  # Cluster addresses are not routed to the client.
    UNUSED_ADDRESS = "unused-address"  # Nothing has the address.
    STALE_ADDRESS = "stale-address"  # A server uses the former address of a Service or a pod.
    FAILING_CALL = "failing-call"  # A note on why a pod's connection or lookup keeps failing.
    NO_INTERNET = "no-internet"  # The cluster has no Internet access.
    # Ingresses and Gateways
    INGRESS_CLASS = "ingress-class"  # No controller serves an Ingress.
    INGRESS_ADDRESS = "ingress-address"  # An Ingress controller has no address.
    INGRESS_BACKEND = "ingress-backend"  # A backend's Service or port does not exist.
    INGRESS_HOST = "ingress-host"  # No rule matches the host.
    INGRESS_PATH = "ingress-path"  # No rule matches the path.
    INGRESS_ACCESS = "ingress-access"  # A restriction excludes the client, or cannot be enforced.
    INGRESS_CERTIFICATE = "ingress-certificate"  # The Secret for a host's certificate is unusable.
    RULE_CONFLICT = "rule-conflict"  # A rule or a listener hides another object's rule.
    MISROUTED = "misrouted"  # A rule or a Service sends a request to the wrong server or path.
    REDIRECT_LOOP = "redirect-loop"  # Redirects lead back to a URL.
    GATEWAY_CONDITION = "gateway-condition"  # A Gateway or route has a false condition.
    GATEWAY_UNCLAIMED = "gateway-unclaimed"  # No controller claims a Gateway or route.
    GATEWAY_NO_RULE = "gateway-no-rule"  # No listener, rule or backend serves a request.
    GATEWAY_TIMEOUT = "gateway-timeout"  # A backend responds later than a route's timeout allows.
    # DNS
    DNS_DOWN = "dns-down"  # Cluster DNS drops all queries.
    DNS_SLOW = "dns-slow"  # Lookups are slow.
    DNS_SERVICE_MISSING = "dns-service-missing"  # The Service kube-dns does not exist.
    DNS_COREFILE = "dns-corefile"  # CoreDNS rejects its Corefile.
    DNS_LOOP = "dns-loop"  # CoreDNS forwards queries to itself.
    DNS_FORBIDDEN = "dns-forbidden"  # RBAC denies CoreDNS access to the API.
    DNS_ZONE = "dns-zone"  # The Corefile does not serve the name's zone.
    DNS_ANSWER = "dns-answer"  # CoreDNS gives a wrong answer for a Service.
    DNS_UPSTREAM = "dns-upstream"  # No upstream server resolves external names.
    DNS_POLICY = "dns-policy"  # A pod uses its node's resolver.
    DNS_SERVER = "dns-server"  # A pod uses a wrong name server.
    DNS_SEARCH = "dns-search"  # A pod's search settings miss the Service.
    HOSTS_SHADOW = "hosts-shadow"  # A hosts file hides a Service.
    EXTERNAL_NAME = "external-name"  # The target of an ExternalName does not resolve.
    NAME_UNKNOWN = "name-unknown"  # A name does not exist.
    NAME_DELETED = "name-deleted"  # The Service with a name was deleted.
    NAME_MISSPELLED = "name-misspelled"  # A Service has a similar name.
    NAME_NAMESPACE = "name-namespace"  # The Service is in another namespace.
    NAME_DOMAIN = "name-domain"  # A name has a wrong domain.
    NAME_NOT_A_SERVICE = "name-not-a-service"  # A Deployment or pod has no Service.
    NAME_NO_HOST = "name-no-host"  # No ready pod has the hostname.
    # Network policies
    POLICY_DENY = "policy-deny"  # A policy denies the traffic.
    POLICY_ISOLATION = "policy-isolation"  # A policy isolates a pod and allows nothing.
    POLICY_MISMATCH = "policy-mismatch"  # No rule of a policy matches.
    POLICY_DNS = "policy-dns"  # A policy drops DNS queries.
    POLICY_PORT = "policy-port"  # A policy allows a Service's port, not its targetPort.
    POLICY_SERVICE_PORT = "policy-service-port"  # The same mistake, found by a trace.
    POLICY_SERVICE_ADDRESS = "policy-service-address"  # A policy allows a Service's address.
    POLICY_MASQUERADE = "policy-masquerade"  # Masquerading hides an allowed source.
    POLICY_FAMILY = "policy-family"  # An ipBlock covers only one IP family.
    POLICY_SELECTS_NO_POD = "policy-selects-no-pod"  # A policy selects no pod.
    POLICY_PEER_UNMATCHED = "policy-peer-unmatched"  # A rule's peer matches no pod (a note).
    POLICY_OVERLAP = "policy-overlap"  # Cluster-wide policies for one pod have the same priority.
    POLICY_TIER_MISSING = "policy-tier-missing"  # A policy is in a tier that does not exist.
    POLICY_UNENFORCED = "policy-unenforced"  # The pod network does not enforce a policy.
    # Faults that come and go
    FLAPPING = "flapping"  # A pod, a session, a setting or a connection fails repeatedly.
    # Unknown causes
    NOT_CHECKED = "not-checked"  # Some connections or rules were not checked (a note).
    SYMPTOM = "symptom"  # A trace failed or was slow; only the symptom is known.
    TRAFFIC_LOST = "traffic-lost"  # Connections fail; only the place is known.
    UNKNOWN = "unknown"  # A lookup failed for an unknown reason.

    @classmethod
    def of(cls, value: str) -> FindingKind:
        """Return the member with a value, or an unlisted one for the kind of a plug-in."""
        try:
            return cls(value)
        except ValueError:
            unlisted = str.__new__(cls, value)
            unlisted._name_ = unlisted._value_ = value
            return unlisted

    def __reduce_ex__(self, protocol: object) -> tuple[object, tuple[str]]:
        return self.of, (self.value,)

    def __repr__(self) -> str:
        return repr(self.value)


class Depth(IntEnum):
    """How fundamental a finding is; a lower one usually causes higher ones, and is listed first."""

    MACHINE = 0
    LINK = 1
    FIREWALL = 2
    DAEMON = 3
    CONFIGURATION = 4
    KERNEL = 5
    SESSION = 6
    WORKLOAD = 7
    SERVICE = 8
    # The cause is unknown; the finding only describes the last hop.
    UNKNOWN = 9


class Subject(NamedTuple):
    """What a finding is about: a Kubernetes object such as a Pod or Service, or a machine."""

    kind: str
    name: str
    namespace: str = ""


class Removal(NamedTuple):
    """What a remedy deletes of a user's configuration, on all machines that it names.

    It ``needs_reaction`` if the repair shows only after BGP or neighbor caches have followed it.
    After ``flows/overlaps.py`` has narrowed it, some of its commands add an exception instead.
    """

    deletions: tuple[Deletion, ...]
    needs_reaction: bool = False
    # The routes that BGP then withdraws from other machines.
    withdrawals: tuple[Deletion, ...] = ()
    # The commands that have put the deleted routes in the place of others, which then return.
    undone: tuple[ChangeKey, ...] = ()
    # Whether it deletes a rule that was seen to drop a packet, which justifies it without a trial.
    is_of_drop: bool = False


# What the nodes suspend during a walk.
Trial = ChangeKey | Removal


@dataclass(frozen=True, slots=True)
class Finding:
    """A root cause and its remedy, each one sentence on one line.

    ``cause`` joins the ``problem`` with its ``consequence``, if it states one.  ``effects`` lead
    from the cause to the symptom: the BGP session is down, so a route is missing.  ``node`` is the
    machine that has the fault, and ``peer`` the other end if only one link or session is affected.
    With ``is_note``, the state is unusual but valid, and ``diagnose`` does not count it.
    ``changes`` are the recent changes that touch what fails, newest first.  If the remedy has a
    long command, ``diff`` has the lines that show what it changes.  ``replaced_kinds`` has the
    kinds of the findings that are not reported because this one explains them, such as
    ``pod-crash`` for a missing Service.
    """

    kind: FindingKind
    depth: Depth
    cause: str
    remedy: str
    subject: Subject
    effects: tuple[str, ...] = ()
    node: str = ""
    peer: str = ""
    problem: str = ""
    consequence: str = ""
    is_note: bool = False
    changes: tuple[Change, ...] = ()
    diff: tuple[str, ...] = ()
    replaced_kinds: tuple[FindingKind, ...] = ()
    # The commands of a remedy that has yet to be tried, and what it deletes; see ``removing``.
    _untried: tuple[tuple[str, ...], Removal] | None = field(
        default=None, kw_only=True, repr=False, compare=False
    )

    def __post_init__(self) -> None:
        object.__setattr__(self, "kind", FindingKind.of(self.kind))
        if not self.problem:
            object.__setattr__(self, "problem", self.cause.removesuffix(_period(self.cause)))
        object.__setattr__(self, "remedy", Remedy.of(self.remedy))
        for name in ("cause", "problem", "consequence"):
            object.__setattr__(self, name, printable(getattr(self, name)))
        object.__setattr__(self, "effects", tuple(map(printable, self.effects)))
        object.__setattr__(self, "diff", tuple(map(printable, self.diff)))

    @property
    def commands(self) -> tuple[str, ...]:
        """The remedy's command lines for a shell, in order; some only show where to look."""
        return remedy_in(self).commands


def remedy_in(finding: Finding) -> Remedy:
    """Return a finding's remedy with its fields."""
    return Remedy.of(finding.remedy)


def _period(sentence: str) -> str:
    """Return the period that ends a sentence; "" if it has none, or ends with an ellipsis."""
    return "." if sentence.endswith(".") and not sentence.endswith("...") else ""


def causing(finding: Finding, consequence: str) -> Finding:
    """Return a finding whose cause states this consequence, if any, instead of its former one."""
    if not consequence:
        return finding
    cause = f"{finding.problem}, so {consequence}{_period(finding.cause)}"
    return replace(finding, cause=cause, consequence=consequence)


def reworded(finding: Finding, cause: str, **fields: Any) -> Finding:
    """Return a finding with another cause, all of which is its problem, and other fields."""
    return replace(finding, cause=cause, problem="", consequence="", **fields)


def removing(finding: Finding, removal: Removal | None) -> Finding:
    """Return a finding whose remedy is shown only after a trial of the removal, if there is one."""
    untried = (finding.commands, removal) if removal and removal.deletions else None
    return replace(finding, _untried=untried)


def removal_of(finding: Finding) -> Removal | None:
    """Return what a finding's remedy deletes, unless it has been tried or replaced."""
    commands, removal = finding._untried or ((), None)
    return removal if all(map(remedy_in(finding).runs, commands)) else None


def advising_first(finding: Finding, sentence: str) -> Finding:
    """Return a finding whose remedy begins with another sentence."""
    remedy = remedy_in(finding)
    return replace(finding, remedy=remedy.with_advice(f"{sentence} {remedy.advice}"))


def with_effect(finding: Finding, effect: str) -> Finding:
    """Return a finding with one more effect."""
    return replace(finding, effects=(*finding.effects, effect))


def with_replaced_kinds(root: Finding, *kinds: FindingKind) -> Finding:
    """Return a root cause with more ``replaced_kinds``, which are sorted and lack its own."""
    return replace(root, replaced_kinds=tuple(sorted({*root.replaced_kinds, *kinds} - {root.kind})))


def replacing(root: Finding, *findings: Finding) -> Finding:
    """Return a root cause that is reported instead of findings, and of what those replaced."""
    kinds = (kind for finding in findings for kind in (finding.kind, *finding.replaced_kinds))
    return with_replaced_kinds(root, *kinds)


def about_machine(
    kind: FindingKind,
    depth: Depth,
    name: str,
    problem: str,
    remedy: str,
    peer: str = "",
    so: str = "",
) -> Finding:
    """Return a finding about the machine ``name``; ``so`` is the problem's consequence."""
    subject = Subject("Machine", name)
    finding = Finding(kind, depth, f"{problem}.", remedy, subject, node=name, peer=peer)
    return causing(finding, so)


def as_clause(sentence: str) -> str:
    """Return a sentence as a clause; names and abbreviations keep their capitals."""
    first_word, space, rest = sentence.partition(" ")
    if first_word in ("The", "There", "A", "An", "No", "Nothing", "Pod", "Router", "Packets"):
        return first_word.lower() + space + rest
    return sentence
