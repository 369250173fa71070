"""Every field of the cluster file has a check, which tests/e2e/cluster/test_every_field.py runs."""

from __future__ import annotations

import dataclasses
import json
import re
from typing import TYPE_CHECKING, Any

import pytest

import podwire
from podwire.agents.gossip import protocol_fields
from podwire.cluster.spec.cluster_file import ClusterSpec, load_spec
from podwire.cluster.spec.node_spec import NodeSpec
from podwire.cluster.virtual.unsupported import UNSUPPORTED
from podwire.emulator.base.errors import UsageError
from tests.support.cluster.every_field import (
    DUAL_FILE,
    GRAPH_FILE,
    NETWORKS,
    ROUTED_FILE,
    SECOND_FILE,
    SHARED_FILE,
    cluster_file,
)
from tests.support.cluster.field_checks import CHECKS
from tests.support.cluster.field_edits import schema_fields

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path


REJECTED = {field for each in UNSUPPORTED for field in (each.field, *each.dependents)}
# Values of the fields that virtual time rejects; other tests run them with processes.
REJECTED_FILES: dict[str, dict[str, Any]] = {
    "kubernetes": {"kubernetes": "/opt/kubernetes"},
    "etcd.endpoints": {"etcd": {"endpoints": ["http://etcd.invalid:2379"], "user": "a:b"}},
    "externalDNS": {"externalDNS": True},
    "images.source": {"images": {"source": "local"}},
    "images.hostPaths": {"images": {"hostPaths": ["/srv"]}},
    "network.bmp": {"network": {"type": "calico", "bmp": "collector.invalid:11019"}},
    "nodes[].ports": {"nodes": [{"ports": ["8080:30080"]}]},
    "open": {"open": True},
}


def values_of(value: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    yield path, value
    for key, item in value.items() if isinstance(value, dict) else ():
        yield from values_of(item, f"{path}.{key}".lstrip("."))
    for item in value if isinstance(value, list) else ():
        yield from values_of(item, f"{path}[]")


@pytest.mark.parametrize("network", NETWORKS)
def test_every_field_of_the_schema_is_set_and_checked_or_rejected(network: str) -> None:
    fields = schema_fields(network)
    defaults = {path: field.get("default") for path, field in fields.items()}
    choices = {path: {*field.get("enum", ())} - {None} for path, field in fields.items()}
    files = {"all": cluster_file(network), network: cluster_file(network), "second": SECOND_FILE}
    files |= {"routed": ROUTED_FILE, "dual": DUAL_FILE, "shared": SHARED_FILE, "graph": GRAPH_FILE}
    covered = {"network.type", *(path for path, values in choices.items() if len(values) == 1)}
    covered.add("network.seed")  # its effect is a whole allocation: see test_weave.py
    # They exclude topology.shape: see tests/sim/cluster/test_graphs.py.
    covered |= {"topology.file", "topology.text"}
    # Checks need running pods: see tests/sim/cluster/test_install_network.py.
    covered.add("installNetwork")
    # The files keep it on; for false, see tests/sim/networks/test_default_policies.py.
    covered.add("network.networkPolicies")
    # Their effects take minutes to measure: see tests/sim/networks/test_gossip_settings.py.
    covered |= {f"network.{path}" for path in protocol_fields.DESCRIPTIONS}
    for group, file in files.items():
        changed = {path for path, value in values_of(file) if value != defaults.get(path, value)}
        covered |= changed & {path for _, paths in CHECKS[group] for path in paths}
    assert not covered & REJECTED
    unchecked = defaults.keys() - covered - REJECTED
    assert not unchecked, "add them to every_field.py and field_checks.py in tests/support/cluster"


def test_every_attribute_of_the_spec_is_changed_by_one_of_the_files() -> None:
    files = (
        cluster_file("flannel"),
        SECOND_FILE,
        ROUTED_FILE,
        DUAL_FILE,
        SHARED_FILE,
        GRAPH_FILE,
        {"racks": 1},
        {"installNetwork": False},
        *REJECTED_FILES.values(),
    )
    default, *specs = (
        load_spec(json.dumps(file), kubernetes=file.get("kubernetes")) for file in ({}, *files)
    )
    # No field sets this one: it is --listen, whose effect tests/e2e/machines checks.
    specs.append(dataclasses.replace(default, spans_machines=True))
    machines = [machine for spec in specs for machine in spec.machines]
    for kind, plain, changed in (
        (ClusterSpec, default, specs),
        (NodeSpec, default.nodes[0], machines),
    ):
        for field in dataclasses.fields(kind):
            values = [getattr(each, field.name) for each in changed]
            assert any(value != getattr(plain, field.name) for value in values), field.name


@pytest.mark.parametrize("field", [each.field for each in UNSUPPORTED])
def test_virtual_time_rejects_a_field_by_name(field: str, tmp_path: Path) -> None:
    path = tmp_path / "cluster.yaml"
    path.write_text(json.dumps(REJECTED_FILES[field]))
    message = rf'^{re.escape(field)}: not supported in virtual time, .*, or use time="real"$'
    with pytest.raises(UsageError, match=message):
        podwire.Cluster(path, time="virtual")
