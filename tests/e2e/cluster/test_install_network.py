"""``installNetwork: false`` with real processes: under ``up``, and as separate components."""

from __future__ import annotations

import json
import os
from typing import TYPE_CHECKING

import pytest

from tests.support.cluster.network_manifests import (
    calico,
    check_installation,
    check_network,
    conditions,
    replace_network,
)
from tests.support.cluster.operator_manifests import operator
from tests.support.harness import Podwire, wait_for
from tests.support.loopback import OWN_PREFIX
from tests.support.terminals import Terminals, etcd_flags, is_up, name_with_free_block

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e


def network_keys(podwire: Podwire) -> list[str]:
    (endpoint,) = podwire.status()["etcd"]["endpoints"]
    argv = ["etcdctl", "--endpoints", endpoint, "get", "--prefix", "/c", "--keys-only"]
    return podwire.run(argv).out.split()


def test_status_says_what_the_operator_needs(home: Path) -> None:
    podwire = Podwire(home, f"o{os.getpid()}")
    options = ("--nodes", "1", "--network", "calico", "--no-install-network")
    podwire.podwire("up", *options, "--detach", "--with-parent")
    try:
        podwire.env["KUBECONFIG"] = podwire.podwire("kubeconfig").out.strip()
        manifest = json.dumps({"apiVersion": "v1", "kind": "List", "items": operator()})
        podwire.kubectl("create", "-f", "-", stdin=manifest)
        lack = "node-0: NotReady, because Calico's operator has no Installation"
        wait_for("status names the Installation", lambda: lack in podwire.podwire("status").out)
        assert "calico.yaml" not in podwire.podwire("status").out
    finally:
        podwire.podwire("down")


def test_a_stopped_cluster_resumes_before_and_after_the_installation(home: Path) -> None:
    podwire = Podwire(home, f"n{os.getpid()}")
    podwire.dns = True
    options = ("--nodes", "2", "--network", "calico", "--no-install-network")
    started = podwire.podwire("up", *options, "--detach", "--with-parent")
    try:
        podwire.env["KUBECONFIG"] = podwire.podwire("kubeconfig").out.strip()
        missing = "NotReady until you install calico (kubectl apply -f https://"
        assert f"warning: node-0 and node-1: {missing}" in started.err
        assert "calico.yaml   # makes the nodes Ready" in started.out
        podwire.podwire("stop")
        podwire.podwire("start", "--with-parent")
        assert f"node-1: {missing}" in podwire.podwire("status").out
        assert network_keys(podwire) == []
        assert podwire.kubectl("get", "ippools", check=False).code == 1

        check_installation(podwire, "calico")
        assert "/calico/resources/v3/projectcalico.org/nodes/node-1" in network_keys(podwire)
        podwire.podwire("stop")
        assert podwire.podwire("start", "--with-parent").err == ""
        assert conditions(podwire) == ["True", "True"]
    finally:
        podwire.podwire("down")


def test_the_installed_network_outlasts_a_crash_and_a_stop(home: Path) -> None:
    podwire = Podwire(home, f"c{os.getpid()}")
    podwire.dns = True
    started = podwire.podwire(
        "up", "--nodes", "2", "--no-install-network", "--detach", "--with-parent"
    )
    try:
        podwire.env["KUBECONFIG"] = podwire.podwire("kubeconfig").out.strip()
        assert "/kube-flannel.yml) or calico (kubectl apply -f https://" in started.err
        podwire.podwire("hang", "node-1")
        manifest = {"apiVersion": "v1", "kind": "List", "items": calico()}
        assert podwire.kubectl("create", "-f", "-", stdin=json.dumps(manifest)).err == ""
        wait_for("the cluster runs Calico", lambda: podwire.status()["network"] == "calico")
        podwire.podwire("crash", "controlplane")
        podwire.podwire("heal")
        check_network(podwire, "calico")
        assert [node["restarts"] for node in podwire.status()["nodes"]] == [0, 0]

        podwire.podwire("stop")
        podwire.podwire("start", "--with-parent")
        check_network(podwire, "calico")
        replace_network(podwire, "calico", "flannel")
    finally:
        podwire.podwire("down")


def test_separate_components_follow_the_installed_manifest(home: Path) -> None:
    podwire = Podwire(home, name_with_free_block("m"))
    file = home / "without-network.yaml"
    file.write_text(json.dumps({"nodes": 2, "installNetwork": False}))
    terminals, etcd = Terminals(podwire), f"http://{OWN_PREFIX}.0.51:2379"
    shared = (str(file), "--cluster", podwire.name, "--etcd-endpoints", etcd)
    try:
        terminals.role("etcd", "etcd", *etcd_flags(home / "etcd", etcd))
        terminals.role("controlplane", "controlplane", *shared)
        for name in ("node-0", "node-1"):
            terminals.role(name, "node", "--name", name, *shared)
        podwire.env["KUBECONFIG"] = str(home / podwire.name / "kubeconfig")
        wait_for("all components are ready", lambda: is_up(podwire))
        assert network_keys(podwire) == []
        assert "flannel or calico starts with its pod" in terminals.screen("node-0").read_text()

        check_installation(podwire, "flannel")
        assert len(network_keys(podwire)) == 3  # the configuration, and two leases
        replace_network(podwire, "flannel", "calico")
    finally:
        terminals.close()
