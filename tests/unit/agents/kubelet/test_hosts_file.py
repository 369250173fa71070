"""/etc/hosts of pods."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from podwire.agents.kubelet.sandbox import hosts_file


def test_a_pod_in_the_nodes_network_has_the_nodes_hosts() -> None:
    pod: Any = SimpleNamespace(
        host_network=True, host_aliases=[{"ip": "192.0.2.1", "hostnames": ["printer"]}]
    )
    node: Any = SimpleNamespace(read_hosts=lambda: "127.0.0.1\tlocalhost\n10.0.0.1\tnode-0")
    assert hosts_file(pod, SimpleNamespace(), node).decode() == (  # type: ignore[arg-type]
        "# Kubernetes-managed hosts file (host network).\n"
        "127.0.0.1\tlocalhost\n"
        "10.0.0.1\tnode-0\n"
        "\n"
        "# Entries added by HostAliases.\n"
        "192.0.2.1\tprinter\n"
    )
