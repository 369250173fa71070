"""The cluster file's ``installNetwork``."""

from __future__ import annotations

import pytest

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.request import Record, Request
from podwire.cluster.state.retention import decide_start
from podwire.emulator.base.errors import UsageError


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("systemPods: false", "systemPods: cannot be false with installNetwork: false"),
        ("network: gossip", "gossip cannot be installed from a manifest"),
        ("network: weave", "weave cannot be installed from a manifest"),
        ("nodeNetwork: {shared: true}", "cannot be combined with installNetwork: false"),
    ],
)
def test_a_cluster_that_cannot_start_without_its_network_is_rejected(
    text: str, message: str
) -> None:
    with pytest.raises(UsageError, match=message):
        load_spec(text, install_network=False)
    with pytest.raises(UsageError, match=message):
        load_spec(f"{text}\ninstallNetwork: false")


def test_the_default_range_is_that_of_the_manifest() -> None:
    assert str(load_spec("installNetwork: false").network.pod_cidr) == "10.244.0.0/16"
    assert str(load_spec("installNetwork: true").network.pod_cidr) == "10.2.0.0/16"


def test_a_resumed_cluster_cannot_change_the_setting() -> None:
    stored = load_spec("{network: calico, installNetwork: false}")
    wanted = load_spec("{network: calico, systemPods: true}")
    assert decide_start(stored, wanted).fields == ("installNetwork",)


def test_only_a_cluster_with_the_setting_stores_it() -> None:
    assert "install_network" not in Record(Request(system_pods=True), 7).to_json()
    assert "install_network" in Record(Request(install_network=False), 7).to_json()
