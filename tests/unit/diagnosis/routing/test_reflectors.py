"""A fault between a node and its only route reflector separates it from the other clients."""

from __future__ import annotations

import pytest

from podwire.diagnosis.core.obstacles.survey import why_unreachable
from tests.support.diagnosis.evidence import cluster, impaired_link, node, session

DOWN = session("node-2", up=False, state="Connect")


@pytest.mark.parametrize(
    ("sessions", "counts", "is_separated"),
    [
        pytest.param([DOWN], {}, True, id="only reflector"),
        pytest.param([DOWN, session("gateway")], {"BGP": (1, 2)}, True, id="and a router"),
        pytest.param([DOWN, session("node-3", protocol="API")], {}, True, id="and a server"),
        pytest.param([DOWN, session("node-3")], {}, False, id="second reflector"),
        pytest.param([DOWN], {"BGP": (1, 2)}, False, id="unlisted session"),
    ],
)
def test_a_cut_to_a_reflector_counts_if_no_other_node_passes_routes(sessions, counts, is_separated):
    client = node(
        "node-0", sessions=sessions, session_counts=counts, links=[impaired_link("node-2")]
    )
    evidence = cluster(client, "node-1", "node-2", "node-3")
    for near, far in (("node-0", "node-1"), ("node-1", "node-0")):
        finding = why_unreachable(evidence, near, far, has_crossed=False)
        assert (finding and finding.kind) == ("link-cut" if is_separated else None)
