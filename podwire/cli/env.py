"""podwire env: after ``eval "$(podwire env)"``, Podwire and other clients use the cluster."""

from __future__ import annotations

import os
import re
import shlex
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

from podwire.cli.running_cluster import add_name_option, fetch_status, run_async
from podwire.cluster.state.contents import KUBECTL_CACHE
from podwire.emulator.base.commands import CLUSTER_VARIABLE

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterable, Mapping

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus

# Clients use only the first of the two that is set: curl and Python prefer the lower-case name, Go
# the other.
NO_PROXY_NAMES: Final = ("no_proxy", "NO_PROXY")
# Means every address, but only if it is the whole value.
ALL_ADDRESSES: Final = "*"
# Linux starts no program with a variable above 128 KiB.  Beyond this many nodes, a prefix stands
# for those of other machines.
MAX_LISTED: Final = 4000


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_name_option(parser)


def run(args: argparse.Namespace) -> int:
    status = run_async(fetch_status(args))
    for name, value in client_environment(status, os.environ).items():
        print(f"export {name}={shlex.quote(value)}")
    return 0


def client_environment(status: ClusterStatus, environ: Mapping[str, str]) -> dict[str, str]:
    """The variables with which clients reach the cluster.

    ``status`` is the cluster's; ``environ`` is the current environment, whose ``no_proxy`` and
    ``NO_PROXY`` are extended.
    """
    etcd = status["etcd"]
    variables = {
        "KUBECONFIG": status["kubeconfig"],
        "ETCDCTL_API": "3",
        "ETCDCTL_ENDPOINTS": ",".join(etcd["endpoints"]),
        CLUSTER_VARIABLE: status["name"],
    }
    # kubectl caches the API's kinds by server address, which an earlier cluster may have had.
    if os.path.basename(environ.get("KUBECACHEDIR") or KUBECTL_CACHE) == KUBECTL_CACHE:
        variables["KUBECACHEDIR"] = os.path.join(status["directory"], KUBECTL_CACHE)
    # No password: etcdctl asks for it.
    for name in ("user", "cacert", "cert", "key"):
        if value := etcd.get(name):
            variables[f"ETCDCTL_{name.upper()}"] = str(value)
    hosts = _hosts(status)
    for name, other in (NO_PROXY_NAMES, NO_PROXY_NAMES[::-1]):
        variables[name] = without_proxy(environ.get(name) or environ.get(other, ""), hosts)
    return variables


def without_proxy(value: str, hosts: Iterable[str]) -> str:
    """Add ``hosts`` to a value of ``no_proxy``.

    Lists every address, since curl before 7.86, wget and urllib do not understand prefixes such as
    127.40.0.0/16.
    """
    present = set(re.split(r"[,\s]+", value))
    missing = [host for host in dict.fromkeys(hosts) if host not in present]
    if value.strip() == ALL_ADDRESSES or not missing:
        return value
    return ",".join(filter(None, [value.rstrip(", "), *missing]))


def _hosts(status: ClusterStatus) -> list[str]:
    """The real addresses of etcd, the API server, and the nodes' kubelets and NodePorts."""
    urls = [*status["etcd"]["endpoints"], status["controlplane"]["server"]]
    # etcd endpoints may have no scheme: "127.0.0.1:2379".
    hosts = [urlsplit(url if "//" in url else f"//{url}").hostname for url in urls]
    nodes = status["nodes"]
    if len(nodes) > MAX_LISTED:
        hosts.append(".".join((*nodes[0]["underlay"].split(".")[:2], "0.0/16")))
        nodes = [node for node in nodes if "remote_pid" not in node]
    hosts += [node["underlay"] for node in nodes]
    return [host for host in hosts if host]
