"""The warnings about DaemonSets that install a pod network."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.agents.controllers.notemulated.core import findings
from podwire.agents.pod_network.installations import Running, of_image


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
