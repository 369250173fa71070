"""Issues the credentials that a plan needs, and writes the user's kubeconfig."""

from __future__ import annotations

import datetime
from typing import TYPE_CHECKING

from podwire.cluster.spec.plan import kubelet_hosts
from podwire.cluster.state.admin_kubeconfig import update_kubeconfig
from podwire.cluster.state.credentials import ADMIN, NODE, Credentials, api_server_names
from podwire.cluster.state.directory import report_unwritable
from podwire.emulator.base.tls.support import HAS_TLS
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    import random

    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.cluster.state.credentials import Basis

_basis: Basis | None = None


def share_basis(basis: Basis) -> None:
    """Let the clusters that live as long as this process have the same authorities."""
    global _basis
    _basis = basis


def _basis_for(plan: ClusterPlan) -> Basis | None:
    is_shared = _basis is not None and plan.is_disposable and plan.directory.parent == _basis.home
    return _basis if is_shared else None


def write_credentials(
    plan: ClusterPlan, now: datetime.datetime | None = None, rng: random.Random | None = None
) -> Credentials:
    """Create or renew the cluster's credentials as needed, and write the user's kubeconfig.

    ``now`` decides which certificates are renewed; it has a time zone (default: the current time).
    For ``rng`` see ``Credentials.make``.  Raises UsageError if the directory cannot be written.
    """
    spec = plan.spec
    addresses = (spec.service_cidrs[0].host(1), spec.control_plane_ip, spec.control_plane_ip6)
    emulated = [format_ip(ip) for ip in addresses if ip]
    # A port of the node that has the API server's address may lead there from other machines.
    published = {port.host for node in spec.nodes for port in node.published} - {"127.0.0.1"}
    with report_unwritable(plan.directory):
        last = Credentials(plan.pki, {}).kubeconfig(ADMIN)
        previous = last.read_bytes() if last.exists() else b""
        if rng is not None and not HAS_TLS:
            credentials = Credentials.without_tls(
                plan.pki, cluster=spec.name, server=plan.server, rng=rng
            )
        elif plan.runs_servers:
            now = now or datetime.datetime.now(datetime.UTC)
            credentials = Credentials.make(
                plan.pki,
                cluster=spec.name,
                server=plan.server,
                api_names=api_server_names(
                    addresses=(plan.api_host, *emulated, *sorted(published))
                ),
                kubelet_hosts=_kubelet_names(plan),
                now=now,
                basis=_basis_for(plan),
                rng=rng,
            )
            if spec.kubernetes:
                from podwire.cluster.state.upstream_keys import write_upstream_keys

                write_upstream_keys(plan.pki, now)
        else:
            credentials = Credentials.read(plan.pki)  # as the first machine issued them
            credentials.write_kubeconfigs(spec.name, plan.server)
        update_kubeconfig(plan.kubeconfig, credentials.kubeconfig(ADMIN).read_bytes(), previous)
    return credentials


def certify_added_nodes(plan: ClusterPlan) -> None:
    """Reissue the kubelets' certificate if it lacks a node's name; raises UsageError.

    Only the real API server needs that.  Running kubelets keep the certificate that they loaded.
    """
    if not plan.spec.kubernetes:
        return
    from podwire.cluster.state.authority import Authority

    with report_unwritable(plan.directory):
        authority = Authority(plan.pki, datetime.datetime.now(datetime.UTC))
        authority.issue("kubelet", NODE, names=_kubelet_names(plan))


def _kubelet_names(plan: ClusterPlan) -> list[str]:
    """Return the kubelets' real addresses and, for the real API server, their emulated ones."""
    names = kubelet_hosts(plan)
    if plan.spec.kubernetes:
        for node in plan.nodes:
            names += map(format_ip, node.spec.addresses)
    return names
