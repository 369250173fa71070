"""A mapping in place of a cluster file."""

from __future__ import annotations

from pathlib import Path
from types import MappingProxyType, SimpleNamespace
from typing import Any

import pytest

import podwire
from podwire.cluster.spec.cluster_file import parse_cluster_file
from podwire.testing.given_file import GivenFile
from podwire.testing.plugin.marker import settings_of


def test_values_keep_their_meaning() -> None:
    texts = ("no", "1e3", "a: b\n#", "é😀", "\x7f\x85\u2028 \ufffe")
    mapping = MappingProxyType({"texts": texts, "path": Path("a/b"), "loss": 1e-05})
    fields = parse_cluster_file(GivenFile.of(mapping).read())
    assert fields == {"texts": [*texts], "path": "a/b", "loss": 1e-05}


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        ({"file": 3}, "file: expected the path of a cluster file or a mapping"),
        ({"file": {"nodes": [{"labels": {1}}]}}, r"nodes\[0\].labels: expected a string"),
        ({"file": {"network": {"leaseDuration": "2.5s"}}}, "leaseDuration: must be whole seconds"),
        ({"file": {"network": {"type": "calico", "holdTime": "2s"}}}, "holdTime.*at least 3s"),
        ({"file": {"network": {"type": "calico", "holdTime": "19h"}}}, "holdTime.*and 65535s"),
        ({"file": {"network": {"holdTime": "9s"}}}, "holdTime is a field of network.type calico"),
        ({"file": {"leaseDuration": "9s"}}, "network.leaseDuration is a field of"),
        ({"file": {"other": 1}}, "^other: unknown(?!.*loadBalancerPool.*loadBalancerPool)"),
        ({"file": {"network": {"leaseDuration": 10}}}, "the unit is missing, as in 10s"),
        ({"network": {"type": "calico"}}, r"Cluster\({'network': {"),
        ({"control_traffic": "emulate"}, "control_traffic: expected one of"),
    ],
)
def test_errors_name_the_field(arguments: dict[str, Any], error: str) -> None:
    with pytest.raises(podwire.UsageError, match=error):
        podwire.Cluster(**arguments, time="virtual")


def test_the_mappings_of_markers_are_merged() -> None:
    of_class = pytest.mark.podwire({"network": "calico", "nodes": 2, "dns": False})
    of_test = pytest.mark.podwire({"network": {"holdTime": "9s"}, "nodes": 1})
    item = SimpleNamespace(iter_markers=lambda _: [of_test, of_class])
    network = {"type": "calico", "holdTime": "9s"}
    assert settings_of(item).cluster["file"] == {"network": network, "nodes": 1, "dns": False}
