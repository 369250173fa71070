"""Runs the guides' commands that install flannel and Calico, with small files for upstream's."""

from __future__ import annotations

import os
from pathlib import Path
from typing import TYPE_CHECKING, Final

import pytest
import yaml

from podwire.agents.calico.operator.core.kinds import definitions
from tests.e2e.docs.test_documented_commands import Shell, follow
from tests.support.client_versions import fetched
from tests.support.cluster import network_manifests, operator_manifests
from tests.support.documented_commands import Page, Step, read_section
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.e2e

HELM: Final = fetched("helm").get("4", "")
POOL: Final = {"cidr": "192.168.0.0/16", "encapsulation": "VXLANCrossSubnet"}
CHART: Final = {"apiVersion": "v2", "name": "flannel", "version": "1.0.0"}
FILES: Final = {
    "kube-flannel.yml": network_manifests.flannel(),
    # helm looks for a directory before it asks a repository.  It creates the Namespace itself.
    "flannel/flannel/Chart.yaml": [CHART],
    "flannel/flannel/templates/all.yaml": network_manifests.flannel("POD_CIDR")[1:],
    "calico.yaml": network_manifests.calico(CALICO_IPV4POOL_IPIP="Always"),
    "calico-vxlan.yaml": network_manifests.calico("vxlan", CALICO_IPV4POOL_VXLAN="CrossSubnet"),
    "operator-crds.yaml": list(definitions()),
    "tigera-operator.yaml": operator_manifests.operator(),
    "custom-resources.yaml": [operator_manifests.installation(POOL)],
}


@pytest.fixture
def shell(home: Path, tmp_path: Path) -> Iterator[Shell]:
    for name, objects in FILES.items():
        text = yaml.safe_dump_all(objects).replace("POD_CIDR", "{{ .Values.podCidr }}")
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    shell = Shell(home)
    shell.directory = tmp_path
    if HELM:
        shell.podwire.env["PATH"] = f"{Path(HELM).parent}{os.pathsep}{shell.podwire.env['PATH']}"
    yield shell
    if (home / "podwire").exists():
        shell.podwire.run(["podwire", "down"])


@pytest.mark.parametrize(
    ("network", "block", "prefix", "tunnel"),
    [
        pytest.param("flannel", 0, "10.244.", "flannel.1", id="flannel's manifest"),
        pytest.param(
            *("flannel", 1, "10.50.", "flannel.1"),
            id="flannel's chart",
            marks=pytest.mark.skipif(not HELM, reason="helm was not fetched"),
        ),
        pytest.param("Calico", 0, "192.168.", "tunl0", id="Calico's manifest"),
        pytest.param("Calico", 1, "10.50.", "vxlan.calico", id="Calico's operator"),
    ],
)
def test_the_commands_install_the_range_and_the_tunnel(
    network: str, block: int, prefix: str, tunnel: str, shell: Shell
) -> None:
    section = read_section(network.lower(), f"Installing {network} yourself")
    *install, remove = section.steps[block].commands
    coredns = "-l k8s-app=kube-dns -n kube-system"
    steps = (
        Step((*install, f"kubectl wait --for=condition=Ready --timeout=2m pods {coredns}")),
        Step((f"kubectl get pods {coredns} -o wide",), output=f"…\ncoredns-… {prefix}…"),
        Step(("podwire exec node-0 -- ip -4 address",), output=f"…\ninet {prefix}… {tunnel}\n…"),
        Step((remove,)),
    )
    follow(Page(steps, ()), "stock", shell)


def test_the_mode_always_gives_a_vxlan_packet(shell: Shell) -> None:
    (shell.directory / "examples").symlink_to(ROOT / "examples")
    *steps, _for_the_operator = read_section("system-pods", "Getting a VXLAN packet").steps
    follow(Page(tuple(steps), ()), "stock", shell)


@pytest.mark.thorough(repeats="test_the_mode_always_gives_a_vxlan_packet")
def test_the_operator_follows_the_documented_change_to_vxlan(shell: Shell) -> None:
    *install, remove = read_section("calico", "Installing Calico yourself").steps[-1].commands
    change = read_section("system-pods", "Getting a VXLAN packet").steps[-1]
    route = "until podwire exec node-0 -- ip route | grep 'dev {} proto 80'; do sleep 1; done"
    steps = (
        Step((*install, route.format("eth0"))),
        change,
        Step((route.format("vxlan.calico"), remove)),
    )
    follow(Page(steps, ()), "stock", shell)
