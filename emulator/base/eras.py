"""Eras: how the emulated programs behaved in 2017, in 2018 and today.

The cluster file's ``era`` is resolved to an ``Era`` once.  Other code receives the narrowest record
that it needs and reads a named behavior; it never compares era names.  Defaults are today's.
"""

from __future__ import annotations

from typing import Final, Literal, NamedTuple

from podwire.emulator.base.errors import UsageError

HashStyle = Literal["adler", "number", "encoded"]
KubectlVersion = Literal["1.5", "1.11", "1.37"]


class Build(NamedTuple):
    """What a Kubernetes binary reports about itself."""

    version: str
    commit: str
    date: str
    go: str


class ApiServerBehavior(NamedTuple):
    """kube-apiserver: 1.5, 1.11 or 1.34."""

    # What /version reports; None for the release that Podwire implements.
    build: Build | None = None
    # 1.5 and 1.11: beta API versions and their kinds; pods and Ingresses then have old forms, too.
    beta_versions: tuple[tuple[str, tuple[str, ...]], ...] = ()
    # 1.5 and 1.11: proxy paths also begin with /api/v1/proxy.
    has_proxy_prefix: bool = False
    # Not 1.5 and 1.11, whose --authorization-mode is AlwaysAllow unless an installer sets it.
    has_default_rbac: bool = True


class ControllerBehavior(NamedTuple):
    """kube-controller-manager (1.5, 1.11 or 1.34) and the cluster's add-ons."""

    # pod-template-hash: Adler-32 (1.5), FNV as a number (1.11), or FNV encoded as in names.
    template_hash: HashStyle = "encoded"
    # Before 1.24 every service account got a token Secret.
    creates_token_secrets: bool = False
    # IngressClasses (1.18) and the built-in ingress controller.
    has_ingress: bool = True


class KubeletEvents(NamedTuple):
    """Format strings of the kubelet's events; ``id`` is a container's short ID."""

    pulling: str = 'Pulling image "{image}"'
    pulled: str = (
        'Successfully pulled image "{image}" in {took} ({took} including waiting). '
        "Image size: {size} bytes."
    )
    created: str = "Created container: {name}"
    started: str = "Started container {name}"
    stopping: str = "Stopping container {name}"


class KubeletBehavior(NamedTuple):
    """The kubelet (1.5, 1.11 or 1.34) and its container runtime."""

    # nodeInfo.kubeletVersion.
    version: str = "v1.34.3"
    # nodeInfo.containerRuntimeVersion; container IDs start with its scheme.
    runtime: str = "containerd://2.0.0"
    # The runtime's command on a node.
    runtime_cli: Literal["crictl", "docker"] = "crictl"
    # The image that the runtime's command shows for a sandbox.
    pause_image: str = "k8s.gcr.io/pause:3.1"
    # The messages of container events.
    events: KubeletEvents = KubeletEvents()
    # Not 1.5: the labels kubernetes.io/arch and kubernetes.io/os.
    has_stable_labels: bool = True
    # Not 1.5: hostIPs, podIPs, started, ContainersReady and PodReadyToStartContainers.
    has_full_pod_status: bool = True
    # 1.5: Docker container names contain a hash of the spec instead of the attempt.
    hashes_container_names: bool = False


class ProxyBehavior(NamedTuple):
    """kube-proxy: 1.5 or 1.34."""

    # 1.5: its own chains and rules, without canaries and partial updates.
    has_legacy_rules: bool = False
    # 1.5: an unnamed port is ``ns/name:`` in comments and chain hashes.
    colon_for_unnamed_port: bool = False
    # 1.5: the OnlyLocal annotation replaces externalTrafficPolicy.
    reads_only_local: bool = False
    # Not 1.5: a source range of 0.0.0.0/0 needs no firewall chain.
    skips_open_ranges: bool = True
    # The nftables mode (1.29) can be selected.
    has_nftables: bool = True
    # Since 1.15: KUBE-FORWARD drops INVALID packets.
    drops_invalid: bool = True
    # Since 1.16: MASQUERADE has --random-fully.
    has_random_fully: bool = True
    # Since 1.30: /healthz fails on a node that is about to be deleted.
    drains_nodes: bool = True


class FlannelBehavior(NamedTuple):
    """flanneld: 0.7 or the current release."""

    # Not 0.7: today's rules for SubnetLen; SubnetMin and SubnetMax must be aligned.
    validates_subnets: bool = True
    # Since 0.15: leases have PublicIPv6 and VNI.
    has_extended_leases: bool = True
    # Not 0.7: the masquerade rules are in a dedicated chain.
    has_own_chain: bool = True
    # Not 0.7, which acquires a new lease when its lease is revoked.
    exits_when_revoked: bool = True
    # 0.7 on CoreOS: an options.env file configures it.
    has_options_file: bool = False
    # Since 0.11: MASQUERADE has --random-fully.
    has_random_fully: bool = True


class CniBehavior(NamedTuple):
    """The flannel and bridge CNI plugins: 0.5 or the current releases."""

    # 0.5: a single .conf file, and ``subnet`` instead of ``ranges`` for host-local.
    has_legacy_config: bool = False
    # 0.5: MACs are derived from IP addresses; later they are random and announced.
    derives_macs: bool = False
    # 0.5: the veth pair is created in the pod, with no queue and no broadcast address.
    has_legacy_veth: bool = False
    # 0.5: the wording of errors.
    has_legacy_errors: bool = False


class Tools(NamedTuple):
    """The command-line tools of nodes and containers; ``--style`` selects another era's."""

    # The output of iproute2 before 2018, on Linux 3.10.
    has_legacy_iproute: bool = False
    # The output of iptables 1.4.21 instead of 1.8.9.
    has_legacy_iptables: bool = False
    # The version in curl's User-Agent.
    curl: str = "7.88.1"
    # The default of ETCDCTL_API: 2 before etcd 3.4.
    etcdctl_api: str = "3"
    # The version that ``docker`` reports.
    docker: str = "17.03.2-ce"
    # The kubectl release; its behaviors are in the command's ``core/release.py``.
    kubectl: KubectlVersion = "1.37"


class Era(NamedTuple):
    """The behaviors of all programs; ``name`` is only for messages and stored files."""

    name: str
    api_server: ApiServerBehavior = ApiServerBehavior()
    controllers: ControllerBehavior = ControllerBehavior()
    kubelet: KubeletBehavior = KubeletBehavior()
    kube_proxy: ProxyBehavior = ProxyBehavior()
    flannel: FlannelBehavior = FlannelBehavior()
    cni: CniBehavior = CniBehavior()
    tools: Tools = Tools()
    # The user of the nodes' image: CoreOS' core, CentOS' centos, or root.
    login: Literal["root", "core", "centos"] = "root"
    # CoreOS' Vagrant setup: the laptop has its directory, kubeconfig and guestbook manifest.
    has_vagrant_laptop: bool = False
    # Not Calico 3.1: the CNI plugin annotates pods with their addresses.
    calico_annotates_pods: bool = True
    # Since Calico 3.17: the MTU of pods is derived from the node's, instead of being 1440.
    calico_detects_mtu: bool = True
    # LoadBalancer Services get addresses by default, as with MetalLB.
    has_default_balancer_pool: bool = True
    # Not flannel 0.7 and Calico 3.1, which ran on etcd alone: Nodes show their network's addresses.
    network_annotates_nodes: bool = True
    # Dual stack (Kubernetes 1.21, flannel 0.15) and IPv6 alone can be selected.
    has_ipv6: bool = True
    # flannel and gossip enforce NetworkPolicies by default; the tutorials' flannel is a plain one.
    adds_policies: bool = True


_EXTENSIONS: Final = (
    "extensions/v1beta1",
    ("Deployment", "ReplicaSet", "DaemonSet", "NetworkPolicy"),
)

MODERN: Final = Era("modern")
KUBEADM_2018: Final = Era(
    "2018",
    ApiServerBehavior(
        Build(
            "v1.11.1",
            "b1b29978270dc22fecc592ac55d903350454310a",
            "2018-07-17T18:43:26Z",
            "go1.10.3",
        ),
        beta_versions=(
            _EXTENSIONS,
            ("apps/v1beta2", ("Deployment", "ReplicaSet", "DaemonSet", "StatefulSet")),
            ("apps/v1beta1", ("Deployment", "StatefulSet")),
        ),
        has_proxy_prefix=True,
        has_default_rbac=False,
    ),
    ControllerBehavior(template_hash="number", creates_token_secrets=True, has_ingress=False),
    KubeletBehavior(
        version="v1.11.1",
        runtime="docker://17.3.2",
        runtime_cli="docker",
        events=KubeletEvents(
            pulling='pulling image "{image}"',
            pulled='Successfully pulled image "{image}"',
            created="Created container",
            started="Started container",
            stopping="Killing container with id docker://{name}:Need to kill Pod",
        ),
    ),
    ProxyBehavior(
        has_nftables=False, drops_invalid=False, has_random_fully=False, drains_nodes=False
    ),
    FlannelBehavior(has_random_fully=False),
    tools=Tools(
        has_legacy_iproute=True,
        has_legacy_iptables=True,
        curl="7.29.0",
        etcdctl_api="2",
        kubectl="1.11",
    ),
    login="centos",
    calico_annotates_pods=False,
    calico_detects_mtu=False,
    network_annotates_nodes=False,
    has_default_balancer_pool=False,
    has_ipv6=False,
    adds_policies=False,
)
COREOS_2017: Final = Era(
    "2017",
    ApiServerBehavior(
        Build(
            "v1.5.4+coreos.0",
            "97c11b097b1a2b194f1eddca8ce5468fcc83331c",
            "2017-03-08T23:54:21Z",
            "go1.7.4",
        ),
        beta_versions=(_EXTENSIONS, ("apps/v1beta1", ("StatefulSet",))),
        has_proxy_prefix=True,
        has_default_rbac=False,
    ),
    KUBEADM_2018.controllers._replace(template_hash="adler"),
    KubeletBehavior(
        version="v1.5.4+coreos.0",
        runtime="docker://1.12.6",
        runtime_cli="docker",
        pause_image="gcr.io/google_containers/pause-amd64:3.0",
        events=KUBEADM_2018.kubelet.events._replace(
            created="Created container with docker id {id}",
            started="Started container with docker id {id}",
            stopping="Killing container with docker id {id}: Need to kill pod.",
        ),
        has_stable_labels=False,
        has_full_pod_status=False,
        hashes_container_names=True,
    ),
    ProxyBehavior(
        has_legacy_rules=True,
        colon_for_unnamed_port=True,
        reads_only_local=True,
        skips_open_ranges=False,
        has_nftables=False,
        drops_invalid=False,
        has_random_fully=False,
        drains_nodes=False,
    ),
    FlannelBehavior(
        validates_subnets=False,
        has_extended_leases=False,
        has_own_chain=False,
        exits_when_revoked=False,
        has_options_file=True,
        has_random_fully=False,
    ),
    CniBehavior(
        has_legacy_config=True, derives_macs=True, has_legacy_veth=True, has_legacy_errors=True
    ),
    KUBEADM_2018.tools._replace(docker="1.12.6", kubectl="1.5"),
    login="core",
    has_vagrant_laptop=True,
    calico_detects_mtu=False,
    network_annotates_nodes=False,
    has_default_balancer_pool=False,
    has_ipv6=False,
    adds_policies=False,
)
ERAS: Final = {era.name: era for era in (MODERN, KUBEADM_2018, COREOS_2017)}


def find_era(name: str, what: str = "era") -> Era:
    """Return the era of a name; raise UsageError, which names the option ``what``."""
    if name not in ERAS:
        raise UsageError(f"unknown {what} {name!r} (available: {', '.join(ERAS)})")
    return ERAS[name]
