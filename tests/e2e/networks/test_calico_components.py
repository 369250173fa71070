"""A Calico cluster whose components run in separate terminals."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.support.harness import wait_for
from tests.support.loopback import OWN_PREFIX
from tests.support.networks.calico_e2e import Calico, cluster_file, pod
from tests.support.terminals import Terminals, etcd_flags, is_up, name_with_free_block

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e


def check_it_works(cluster: Calico) -> None:
    """Pods of two subnets reach each other through the tunnel, and all addresses are accounted."""
    made = cluster.pods(pod("web", "c"), pod("asks", "a", "nicolaka/netshoot"))
    line = f"{cluster.block('c')} via 10.10.80.13 dev tunl0 proto bird onlink"
    cluster.until_routed("a", line)
    wait_for("the pod is reached", lambda: cluster.gets("asks", made["web"]))
    wait_for(
        "ipam check finds nothing",
        lambda: "found 0 problems" in cluster.calicoctl("ipam", "check", check=False).out,
    )
    status = cluster.calicoctl("node", "status").out
    assert "| 10.10.80.13  | node-to-node mesh | up    |" in status


def test_components_in_separate_terminals_form_a_calico_cluster(home: Path) -> None:
    cluster = Calico(home, name_with_free_block("ro"))
    path = home / "cluster.yaml"
    path.write_text(cluster_file("ac"))
    opened = Terminals(cluster)
    etcd = f"http://{OWN_PREFIX}.0.51:2379"
    shared = (str(path), "--cluster", cluster.name, "--etcd-endpoints", etcd)
    try:
        for name in "ac":
            opened.role(name, "node", *shared, "--name", name)
        opened.role("controlplane", "controlplane", *shared)
        opened.role("etcd", "etcd", *etcd_flags(home / "etcd", etcd))
        cluster.env["KUBECONFIG"] = str(home / cluster.name / "kubeconfig")
        wait_for("all roles are ready", lambda: is_up(cluster), within_s=40.0)
        check_it_works(cluster)
        before = cluster.block("c")
        # Ctrl-C and the same command again: the same node, the same block.
        assert opened.interrupt("c") == 0
        opened.role("c", "node", *shared, "--name", "c")
        wait_for("c is back", lambda: is_up(cluster), within_s=40.0)
        wait_for("it has its block", lambda: cluster.block("c") == before)
        cluster.until_routed("a", f"{before} via 10.10.80.13 dev tunl0 proto bird onlink")
    finally:
        cluster.close_shells()
        opened.close()
