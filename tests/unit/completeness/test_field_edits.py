"""Every field has an edit, which tests/e2e/cluster/test_edited_fields.py applies or refuses."""

from __future__ import annotations

import pytest

from podwire.agents.gossip import protocol_fields
from tests.support.cluster.every_field import NETWORKS, File
from tests.support.cluster.field_edits import (
    FILES,
    LAUNCHES,
    NAMES,
    decision_for,
    schema_fields,
    without,
)

# The fields that those files do not have, or that they cannot lack.
REFUSED: dict[str, File] = {
    "dns": {"dns": False},
    "installNetwork": {"installNetwork": False},
    "ipFamily": {"ipFamily": "ipv6"},
    "nodes[].taints[].key": {"nodes": [{"taints": [{"key": "a"}]}, {}, {}]},
    "racks[].name": {"racks": [{"name": "a"}]},
}
ONLY_SEPARATE: dict[str, File] = {
    "etcd.endpoints": {"etcd": {"endpoints": ["http://etcd.invalid:2379"]}},
    "network.type": {"network": "weave"},
    "nodeNetwork.cidr": {"nodeNetwork": {"cidr": "10.50.0.0/20"}},
    "nodeNetwork.shared": {"nodeNetwork": {"shared": True}},
    "nodes[].name": {"nodes": ["a", "b", "c"]},
    "nodes[].ports": {"nodes": [{"ports": ["8080:30080"]}, {}, {}]},
    "topology.shape": {"topology": {"shape": "line"}},
}
# Components keep these only in memory, so the tests of their effects also hold for a restart.
NEVER_STORED = {
    *("etcd.user", "etcd.password", "etcd.cacert", "etcd.cert", "etcd.key", "kubernetes", "open"),
    *("externalDNS", "images.source", "images.hostPaths", "links[].ends", "routers[].name"),
    *("network.bmp", "network.networkPolicies", "topology.file", "topology.text"),
    *(f"network.{path}" for path in protocol_fields.DESCRIPTIONS),
}


@pytest.mark.parametrize("launch", LAUNCHES)
@pytest.mark.parametrize("path", [*REFUSED, *ONLY_SEPARATE])
def test_a_field_is_refused(launch: str, path: str) -> None:
    decision = decision_for(launch, {}, (REFUSED | ONLY_SEPARATE)[path])
    assert decision is not None
    assert bool(decision.conflicts) == (path in REFUSED or launch == "up")


def test_every_field_of_the_schema_has_an_edit() -> None:
    paths = {path for network in NETWORKS for path in schema_fields(network)}
    paths -= {*NAMES, *REFUSED, *ONLY_SEPARATE, *NEVER_STORED}
    # Other fields need these, so they are edited together with them.
    paths -= {"links[].delay", "zones.count"}
    missing = [
        path
        for path in sorted(paths)
        if not any(
            decision_for("up", file, edited)
            for file in FILES.values()
            if (edited := without(file, path)) != file
        )
    ]
    assert not missing, "add them to every_field.py, and to stored_settings.py if they are stored"
