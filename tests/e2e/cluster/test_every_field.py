"""A cluster file means the same with processes and in virtual time, on every pod network.

Each test starts one cluster and runs all checks concurrently.  A check names the fields whose
effect it asserts; tests/unit/completeness/test_cluster_fields.py shows that none is left out.
"""

from __future__ import annotations

import asyncio
import json
import os
from typing import TYPE_CHECKING, Any

import pytest

import podwire
from podwire.cluster.spec.cluster_file import load_spec
from tests.support.cluster.every_field import (
    DUAL_FILE,
    GRAPH_FILE,
    NETWORKS,
    ROUTED_FILE,
    SECOND_FILE,
    SHARED_FILE,
    cluster_file,
)
from tests.support.cluster.field_checks import CHECKS, start_pods

if TYPE_CHECKING:
    from pathlib import Path


pytestmark = pytest.mark.e2e
MODES = ("real", "virtual")


def run_checks(file: dict[str, Any], mode: Any, directory: Path, *groups: str) -> None:
    path = directory / "cluster.yaml"
    path.write_text(json.dumps(file))
    spec = load_spec(path.read_text())
    nodes = [spec.node_name(node) for node in spec.nodes if node.takes_pods]
    checks = [function for group in groups for function, _ in CHECKS[group]]

    async def main() -> list[Any]:
        async with podwire.Cluster(path, name=file.get("name"), time=mode) as cluster:
            await start_pods(cluster, *nodes)
            return await asyncio.gather(*(each(cluster) for each in checks), return_exceptions=True)

    results = zip(checks, podwire.run(main, time=mode), strict=True)
    failures = [f"{each.__name__}: {error!r}" for each, error in results if error is not None]
    assert not failures, "\n".join(failures)


@pytest.mark.thorough("calico-real", "gossip-real", "weave-real", "flannel-virtual")
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("network", NETWORKS)
def test_every_field_has_its_effect(network: str, mode: str, tmp_path: Path) -> None:
    run_checks(cluster_file(network, f"fields-{os.getpid()}"), mode, tmp_path, "all", network)


@pytest.mark.parametrize("mode", MODES)
def test_the_fields_that_exclude_others_have_their_effect(mode: str, tmp_path: Path) -> None:
    run_checks(SECOND_FILE, mode, tmp_path, "second")


@pytest.mark.thorough("real")
@pytest.mark.parametrize("mode", MODES)
def test_the_fields_of_a_routed_network_have_their_effect(mode: str, tmp_path: Path) -> None:
    run_checks(ROUTED_FILE, mode, tmp_path, "routed")


@pytest.mark.parametrize("mode", MODES)
def test_the_fields_of_a_shared_network_have_their_effect(mode: str, tmp_path: Path) -> None:
    run_checks(SHARED_FILE, mode, tmp_path, "shared")


def test_the_fields_of_a_graph_have_their_effect(tmp_path: Path) -> None:
    """tests/sim/cluster/test_graphs.py covers virtual time."""
    run_checks(GRAPH_FILE, "real", tmp_path, "graph")


def test_the_ipv6_values_of_fields_have_their_effect(tmp_path: Path) -> None:
    """tests/sim/cluster/test_ip_families.py covers virtual time."""
    run_checks(DUAL_FILE, "real", tmp_path, "dual")
