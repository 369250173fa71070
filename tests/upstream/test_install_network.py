"""``installNetwork: false`` under the real control plane."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire import Cluster
from tests.support.cluster.network_manifests import check_installation
from tests.support.harness import Podwire
from tests.support.upstream import server_directory

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e


@pytest.mark.thorough("flannel")
@pytest.mark.parametrize("network", ["calico", "flannel"])
def test_the_user_installs_the_network(network: str, tmp_path: Path) -> None:
    cluster = Cluster(
        nodes=2, network=network, install_network=False, rbac=True, kubernetes=server_directory()
    ).start()
    try:
        podwire = Podwire(cluster.kubeconfig.parents[1], cluster.name)
        podwire.env |= {"HOME": str(tmp_path), "KUBECONFIG": str(cluster.kubeconfig)}
        definitions = podwire.kubectl("get", "crds", "-o", "name").out
        assert "calico" not in definitions
        assert "policy.networking.k8s.io" not in definitions
        check_installation(podwire, network)
        if network == "calico":
            assert "default-ipv4-ippool" in podwire.kubectl("get", "ippools").out
    finally:
        cluster.stop()
