"""Which clusters let a manifest select their pod network, and what they store of the choice."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.free_ports import choose_ports
from podwire.cluster.spec.kept_settings import NO_CLUSTER, cluster_in_etcd, resuming
from podwire.cluster.spec.plan import make_plan
from podwire.cluster.spec.restart_decision import ClusterRecord, values_of
from podwire.cluster.spec.shared_settings import SharedSettings
from podwire.cluster.spec.stored_settings import settings_of_objects
from podwire.cluster.state.retention import decide_start

if TYPE_CHECKING:
    from pathlib import Path

BARE = "installNetwork: false"


@pytest.mark.parametrize(
    ("text", "options", "ranges"),
    [
        (BARE, {}, ["10.244.0.0/16", "192.168.0.0/16"]),
        (BARE, {"pod_cidr": "10.50.0.0/16"}, ["10.50.0.0/16", "10.50.0.0/16"]),
        (BARE, {"network": "flannel"}, []),
        (f"{BARE}\nnetwork: flannel", {}, []),
        (f"{BARE}\nnetwork: {{type: calico}}", {}, []),
        (f"{BARE}\nnetwork: {{backend: host-gw}}", {}, []),
        (f"{BARE}\nnodeNetwork: {{cidr: 192.168.4.0/22}}", {}, []),
        (f"{BARE}\nracks: 2", {}, []),
        ("systemPods: true", {}, []),
    ],
)
def test_a_manifest_selects_only_where_the_settings_fit_both_networks(
    text: str, options: dict[str, Any], ranges: list[str]
) -> None:
    assert [str(each.pod_cidr) for each in load_spec(text, **options).installable] == ranges


def test_a_cluster_resumes_with_the_installed_network_and_with_no_other() -> None:
    stored = load_spec(BARE, installed_network="calico")
    assert stored == load_spec(BARE).with_network("calico")
    assert not decide_start(stored, load_spec(BARE, network="calico")).conflicts
    named = load_spec(f"{BARE}\nnetwork: flannel", installed_network="calico")
    assert decide_start(stored, named).fields == ("network.type",)


def test_a_taken_bgp_port_is_replaced_before_calico_is_installed(tmp_path: Path) -> None:
    plan = make_plan(load_spec(BARE), tmp_path, 40)
    usual = plan.with_network("calico").spec.network.ports.bgp
    moved = choose_ports(plan, is_taken=lambda protocol, host, port: port == usual)
    plan = make_plan(plan.spec, tmp_path, 40, moved_ports=moved)
    assert moved == ((usual, plan.with_network("calico").spec.network.ports.bgp),)


def test_a_separate_control_plane_follows_manifests_until_a_network_is_named() -> None:
    given = SharedSettings("bare.yaml", BARE)
    last = resuming(given, NO_CLUSTER)._replace(network="calico")
    record = ClusterRecord("id", "", values_of(settings_of_objects(load_spec(BARE))))
    assert cluster_in_etcd(record, last) == last
    for again in (given, SharedSettings()):
        resumed = resuming(again, last)
        assert (resumed.network, resumed.follows_manifests) == ("calico", True)

    named = resuming(given._replace(network="calico"), last)
    assert not named.follows_manifests
    assert not resuming(given, named).follows_manifests
