"""The command lines of the real control plane's programs; pure.

They follow kubeadm's, and leave feature gates and admission plugins at upstream's defaults.  A
comment gives the reason for each flag that differs.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.cluster.state.credentials import CONTROLLERS, FRONT_PROXY, SCHEDULER
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.net.addr import Prefix, format_ip

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from pathlib import Path

    from podwire.cluster.components.upstream.files import Files
    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.spec.node_ranges import NodeRange

    Flags = dict[str, object]

# Upstream's --node-monitor-period, and how many such periods a shorter grace period has.
NODE_MONITOR_PERIOD_S: Final = 5.0
CHECKS_PER_GRACE_PERIOD: Final = 10
# Upstream's clusterSubnetMaxDiff: it rejects an IPv6 range of more subnets than this can number.
MAX_IPV6_SUBNET_BITS: Final = 16

# The supervisor runs one of each program, so a restarted one need not wait for its own old lease.
# Without a port, the controller manager and the scheduler offer nothing to other users of the host.
_SINGLE_AND_UNEXPOSED: Final = {"leader-elect": "false", "secure-port": 0}


def command_line(program: Path, flags: Mapping[str, object]) -> list[str]:
    """Return the arguments of a program."""
    return [str(program), *(f"--{name}={value}" for name, value in flags.items())]


def apiserver_flags(plan: ClusterPlan, files: Files) -> Flags:
    """Return the flags of kube-apiserver."""
    spec, credentials = plan.spec, files.credentials
    first_port, last_port = spec.node_ports
    return {
        "bind-address": plan.api_host,
        "secure-port": plan.api_port,
        "tls-cert-file": credentials.apiserver.cert,
        "tls-private-key-file": credentials.apiserver.key,
        "advertise-address": format_ip(spec.advertise_ip),
        # The emulated port may differ from the real one, so bootstrap.py writes the endpoints.
        "endpoint-reconciler-type": "none",
        "service-cluster-ip-range": ",".join(map(str, spec.service_cidrs)),
        "service-node-port-range": f"{first_port}-{last_port}",
        "allow-privileged": "true",
        "default-not-ready-toleration-seconds": spec.timings.evict_after_s,
        "default-unreachable-toleration-seconds": spec.timings.evict_after_s,
        # Podwire's admission webhook requires a client certificate.
        "admission-control-config-file": files.admission_config,
        **_etcd_flags(plan),
        **_authentication_flags(plan, files),
        **_authorization_flags(),
        **_aggregation_flags(files),
        **_egress_flags(files),
        **_audit_flags(files),
    }


def _etcd_flags(plan: ClusterPlan) -> Flags:
    access = plan.spec.etcd_access
    flags: Flags = {"etcd-servers": ",".join(plan.etcd_endpoints)}
    if access.cacert:
        flags["etcd-cafile"] = access.cacert
    if access.cert:
        flags["etcd-certfile"] = access.cert
        flags["etcd-keyfile"] = access.key
    return flags


def _authentication_flags(plan: ClusterPlan, files: Files) -> Flags:
    credentials = files.credentials
    return {
        "client-ca-file": credentials.ca,
        "token-auth-file": credentials.directory / "tokens.csv",
        # Nodes have signed tokens instead of certificates.
        "authentication-token-webhook-config-file": files.token_webhook,
        "authentication-token-webhook-version": "v1",
        "service-account-issuer": f"https://kubernetes.default.svc.{plan.spec.kubelet.cluster_domain}",
        "service-account-key-file": files.account_key,
        "service-account-signing-key-file": files.account_key,
    }


def _authorization_flags() -> Flags:
    return {"authorization-mode": "Node,RBAC", "enable-admission-plugins": "NodeRestriction"}


def _aggregation_flags(files: Files) -> Flags:
    credentials = files.credentials
    return {
        "proxy-client-cert-file": credentials.front_proxy.cert,
        "proxy-client-key-file": credentials.front_proxy.key,
        "requestheader-client-ca-file": credentials.front_proxy_ca,
        "requestheader-allowed-names": FRONT_PROXY,
        "requestheader-username-headers": "X-Remote-User",
        "requestheader-group-headers": "X-Remote-Group",
        "requestheader-extra-headers-prefix": "X-Remote-Extra-",
    }


def _egress_flags(files: Files) -> Flags:
    return {
        # The addresses of nodes, pods and Services exist only in the emulated network.
        "egress-selector-config-file": files.egress_selector,
        "kubelet-client-certificate": files.kubelet_client.cert,
        "kubelet-client-key": files.kubelet_client.key,
        # kubeadm does not verify kubelets, because their certificates are self-signed there.
        "kubelet-certificate-authority": files.credentials.ca,
        "kubelet-preferred-address-types": "InternalIP,ExternalIP,Hostname",
    }


def _audit_flags(files: Files) -> Flags:
    # The journal of changes reads each object while the API server waits for it.
    return {
        "audit-policy-file": files.audit_policy,
        "audit-webhook-config-file": files.audit_webhook,
        "audit-webhook-mode": "blocking",
        # A request would otherwise wait for minutes if the webhook fails.
        "audit-webhook-initial-backoff": "10ms",
    }


def controller_manager_flags(plan: ClusterPlan, files: Files, nodes: Sequence[Object]) -> Flags:
    """Return the flags of kube-controller-manager, in a cluster that has these Nodes."""
    credentials = files.credentials
    grace_s = plan.spec.timings.not_ready_after_s
    period_s = min(NODE_MONITOR_PERIOD_S, grace_s / CHECKS_PER_GRACE_PERIOD)
    return {
        "kubeconfig": credentials.kubeconfig(CONTROLLERS),
        **_SINGLE_AND_UNEXPOSED,
        "cluster-name": plan.spec.name,
        # Upstream's binder deletes the path of a released hostPath volume on the machine where it
        # runs, which here is the user's.  Podwire's controller binds and provisions instead.
        "controllers": "*,-persistentvolume-binder-controller",
        "use-service-account-credentials": "true",
        "service-account-private-key-file": files.account_key,
        "root-ca-file": credentials.ca,
        "cluster-signing-cert-file": credentials.ca,
        "cluster-signing-key-file": credentials.ca.with_suffix(".key"),
        "node-monitor-grace-period": f"{grace_s:.3f}s",
        "node-monitor-period": f"{period_s:.3f}s",
        "flex-volume-plugin-dir": files.volume_plugins,
        **allocation_flags(plan.spec.node_ranges, nodes),
    }


def allocation_flags(ranges: Sequence[NodeRange], nodes: Sequence[Object]) -> Flags:
    """Return the flags that give Nodes their ``podCIDRs``, if those that they have permit it.

    The controller manager would exit for a subnet outside the ranges, as a former network leaves.
    """
    taken = (Prefix.parse_any(x) for node in nodes for x in items(node, "spec", "podCIDRs"))
    if not ranges or not all(any(each.cidr.covers(x) for each in ranges) for x in taken):
        return {}
    flags: Flags = {
        "allocate-node-cidrs": "true",
        "cluster-cidr": ",".join(str(each.cidr) for each in ranges),
    }
    for cidr, length, _ in ranges:
        longest = cidr.length + MAX_IPV6_SUBNET_BITS if cidr.version == 6 else cidr.width
        flags[f"node-cidr-mask-size-ipv{cidr.version}"] = min(length, longest)
    return flags


def scheduler_flags(files: Files) -> Flags:
    """Return the flags of kube-scheduler."""
    return {"kubeconfig": files.credentials.kubeconfig(SCHEDULER), **_SINGLE_AND_UNEXPOSED}
