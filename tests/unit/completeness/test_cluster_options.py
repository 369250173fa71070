"""The command line, ``Cluster`` and stored records agree on the options of a cluster."""

from __future__ import annotations

import argparse
import inspect
from types import SimpleNamespace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire import Cluster
from podwire.cli.lifecycle import up
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.options import FLAGS, ClusterOptions, to_flags
from podwire.cluster.spec.request import Record, Request
from podwire.testing import cluster_lifecycle

# For each option with a flag, a value other than its default.
SAMPLES: dict[str, Any] = {
    "nodes": 4,
    "racks": ["a", {"name": "b"}],
    "topology": {"shape": "random:0.5", "seed": 2},
    "clients": 0,
    "zones": 2,
    "network": "calico",
    "ip_family": "dual",
    "pod_cidr": "10.244.0.0/16",
    "etcd_endpoints": ("http://127.0.0.1:1", "http://127.0.0.1:2"),
    "kubernetes": "/opt/kubernetes",
    "listen": "127.0.0.1:6444",
    "machine": "first",
    "is_open": True,
    "era": "2018",
    "dns": False,
    "rbac": False,
    "system_pods": True,
    "install_network": False,
    "images": {"unknown": "stand-in"},
    "timings": {"evictAfter": "1s"},
    "control_traffic": "emulated",
}


def parse(words: list[str]) -> dict[str, Any]:
    parser = argparse.ArgumentParser()
    up.add_arguments(parser)
    args = parser.parse_args(words)
    return {name: getattr(args, name) for name in FLAGS}


def test_every_flag_has_a_sample_and_an_option() -> None:
    assert SAMPLES.keys() == FLAGS.keys() <= set(ClusterOptions._fields)


@given(st.sets(st.sampled_from(sorted(SAMPLES))))
def test_options_survive_the_command_line_and_the_stored_record(names: set[str]) -> None:
    request = Request(name="test", **{name: SAMPLES[name] for name in names})
    assert Request(name="test", **parse(to_flags(request))) == request
    assert Record.parse(Record(request, 7).to_json(), "test") == Record(request, 7)


def test_each_argument_of_cluster_reaches_podwire_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        cluster_lifecycle,
        "Processes",
        lambda _name, words, inline: SimpleNamespace(options=parse(words)),
    )
    without_arguments = Cluster()._machines.options
    for name in inspect.signature(Cluster).parameters.keys() - {
        "file",
        "name",
        "time",
        "topology_file",
    }:
        expected = without_arguments | {name: SAMPLES[name]}
        assert Cluster(**{name: SAMPLES[name]})._machines.options == expected
    assert Cluster(topology_file="a.gml")._machines.options["topology"] == {"file": "a.gml"}


def test_load_spec_rejects_an_unknown_option() -> None:
    with pytest.raises(TypeError, match="node_count"):
        load_spec(None, node_count=2)


def test_a_cluster_that_spans_machines_can_have_no_nodes() -> None:
    spec = load_spec(None, nodes=0, spans_machines=True)
    assert (spec.spans_machines, spec.nodes) == (True, ())
