"""Which clusters enforce NetworkPolicies without being asked to."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import pytest

from podwire.apps.learn.lesson import parse
from podwire.cluster.spec.cluster_file import ClusterSpec, load_spec
from podwire.cluster.spec.kept_settings import resuming as resuming_components
from podwire.cluster.spec.request import Record, Request
from podwire.cluster.spec.resumed_request import resuming
from podwire.cluster.spec.shared_settings import SharedSettings
from podwire.cluster.state.contents import ADDRESSES
from podwire.cluster.state.retention import decide_start
from podwire.cluster.state.settings_file import read_settings
from tests.support.lessons import example_with

if TYPE_CHECKING:
    from pathlib import Path

ASKED = "network: {networkPolicies: true}"


def enforces(spec: ClusterSpec) -> bool:
    return spec.network.control_plane().enforces_policies


@pytest.mark.parametrize("network", ["flannel", "gossip", "calico", "weave"])
def test_every_built_in_network_enforces_them(network: str) -> None:
    assert enforces(load_spec(None, network=network))


@pytest.mark.parametrize("options", [{"era": "2017"}, {"era": "2018"}, {"install_network": False}])
def test_plain_flannel_enforces_them_only_on_request(options: dict[str, Any]) -> None:
    assert not enforces(load_spec(None, **options))
    assert enforces(load_spec(ASKED, **options))


def test_a_cluster_of_an_earlier_release_keeps_its_default_until_a_file_sets_it() -> None:
    old = Record.parse('{"format": 1, "block": 1}', "a")
    assert old is not None
    rewritten = Record.parse(old.to_json(), "a")
    assert rewritten == old
    assert not enforces(resuming(Request("dns: false"), old.request).spec())
    asked = resuming(Request(ASKED), old.request).spec()
    assert enforces(asked)
    assert decide_start(old.request.spec(), asked).fields == ()


def test_a_new_cluster_resumes_with_them() -> None:
    record = Record.parse(Record(Request(), 1).to_json(), "a")
    assert record is not None
    assert enforces(record.request.spec())


def test_separate_components_of_an_earlier_release_keep_their_default(tmp_path: Path) -> None:
    texts = dict.fromkeys(("file", "text", "network", "ip_family", "server"))
    file = tmp_path / ADDRESSES / "controlplane.json"
    file.parent.mkdir()
    file.write_text(json.dumps({**texts, "etcd_endpoints": [], "etcd_access": {}}))
    stored = read_settings(tmp_path)
    assert stored is not None
    plane = resuming_components(SharedSettings(), stored)
    assert not SharedSettings().adopting(plane).policies_by_default


@pytest.mark.parametrize(
    ("network", "expected"),
    [(None, False), ("gossip", False), ("calico", True), ({"networkPolicies": True}, True)],
)
def test_a_lesson_has_them_only_if_it_asks(network: object, expected: bool) -> None:
    lesson = parse(example_with(cluster={"nodes": 2, "network": network}), "a.yaml")
    assert enforces(load_spec(lesson.cluster)) == expected
