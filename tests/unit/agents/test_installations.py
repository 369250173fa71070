"""The network that manifests select, and the warnings about those without effect."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.agents.controllers.notemulated.core import findings
from podwire.agents.pod_network.config_maps import with_changed_lines
from podwire.agents.pod_network.installations import (
    Running,
    choose_network,
    installed_networks,
    of_image,
)
from podwire.cluster.spec.cluster_file import load_spec
from tests.support.cluster.network_manifests import calico, flannel


@pytest.mark.parametrize(
    ("image", "network"),
    [
        ("calico/node", "calico"),
        ("mirror.test:5000/quay/calico/node:v3@sha256:00", "calico"),
        ("quay.io/coreos/flannel:v0.10.0-amd64", "flannel"),
        ("node:22", ""),
        ("calico/ctl", ""),
    ],
)
def test_images_are_recognized_in_any_registry(image: str, network: str) -> None:
    assert of_image(image) == network


@pytest.mark.parametrize(
    ("image", "system_pod", "advice"),
    [
        ("weaveworks/weave-kube", "", "--network weave"),
        ("cilium/cilium", "", "does not emulate cilium"),
        ("flannel/flannel", "", "with --system-pods"),
        ("flannel/flannel", "other", "edit DaemonSet ns/other"),
        ("flannel/flannel", "own", None),
        ("nginx", "", None),
    ],
)
def test_the_warning_names_the_remedy(image: str, system_pod: str, advice: str | None) -> None:
    spec = {"template": {"spec": {"containers": [{"image": image}] * 2}}}
    obj = {"apiVersion": "apps/v1", "metadata": {"name": "own", "namespace": "ns"}, "spec": spec}
    features: Any = None
    running = Running("flannel", [("ns", system_pod)] if system_pod else [])
    found = findings(features, "DaemonSet", obj, running=running)
    assert [str(advice) in each for each in found] == ([True] if advice else [])


@pytest.mark.parametrize("network", ["flannel", "calico"])
def test_canal_is_referred_to_flannel_with_policies(network: str) -> None:
    containers = [{"image": "calico/node"}, {"image": "flannel/flannel"}]
    spec = {"template": {"spec": {"containers": containers}}}
    (reason,) = Running(network).reasons({"metadata": {"name": "canal"}, "spec": spec})
    assert "Canal does not run" in reason.cause
    assert "--network flannel" in reason.remedy


@pytest.mark.parametrize(
    ("launcher", "advice"),
    [
        ("up", "'podwire up --network calico --no-install-network'"),
        ("terminals", "restart the control plane with --network calico"),
        ("compose", "'PODWIRE_NETWORK=calico docker compose up --detach'"),
    ],
)
def test_a_named_network_is_changed_as_the_cluster_was_started(launcher: Any, advice: str) -> None:
    _, remedy = Running("flannel", is_supplied=False, launcher=launcher).explain("calico")
    assert remedy.endswith(advice)


def test_only_upstreams_daemon_sets_and_the_operator_install_a_network() -> None:
    pods: Any = {x.name: x.system_pod() for x in load_spec("installNetwork: false").installable}
    deleted = calico()[-1]
    deleted["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    template = {"spec": {"containers": [{"image": "quay.io/tigera/operator:v1.40.0"}]}}
    operator = {"metadata": {"name": "any"}, "spec": {"template": template}}
    assert installed_networks(pods, [calico()[-1], flannel()[-1]], []) == ["flannel", "calico"]
    assert installed_networks(pods, [deleted, flannel(namespace="other")[-1]], []) == []
    assert installed_networks(pods, [], [operator]) == ["calico"]


@pytest.mark.parametrize(
    ("installed", "chosen"),
    [([], "calico"), (["flannel", "calico"], "calico"), (["flannel"], "flannel")],
)
def test_a_network_runs_until_it_is_replaced(installed: list[str], chosen: str) -> None:
    assert choose_network("calico", installed) == chosen


def test_another_networks_defaults_keep_the_edited_lines_of_a_config_map() -> None:
    before, after = {"file": "a: 1\nb: 1\nc: 1"}, {"file": "a: 2\nb: 2\nc: 1"}
    edited = {"file": "a: 1\nb: 7\nc: 1\nd: 1", "own": "a: 1"}
    expected = {"file": "a: 2\nb: 7\nc: 1\nd: 1", "own": "a: 1"}
    assert with_changed_lines(edited, before, after) == expected
