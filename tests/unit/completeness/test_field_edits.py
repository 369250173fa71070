"""Every field has an edit, which tests/e2e/cluster/test_edited_fields.py applies or refuses."""

from __future__ import annotations

import pytest

from tests.support.cluster.every_field import NETWORKS, File
from tests.support.cluster.field_edits import (
    FILES,
    LAUNCHES,
    NAMES,
    decision_for,
    schema_fields,
    without,
)
from tests.support.networks import gossip_edits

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
# These need a server, a file or a capture, and are edited by tests of their own.
EDITED_ELSEWHERE = {
    # tests/e2e/cluster/test_edited_fields.py
    *("externalDNS", "network.bmp", "images.source", "images.hostPaths"),
    *("links[].ends", "routers[].name", "topology.file", "topology.text"),
    # tests/e2e/networks/test_edited_gossip_fields.py
    *(f"network.{path}" for path in gossip_edits.FIELDS),
    # tests/e2e/etcd/test_real_etcd_auth.py
    *("etcd.user", "etcd.password", "etcd.cacert", "etcd.cert", "etcd.key"),
    # tests/e2e/cluster/test_other_users.py
    "open",
    # tests/e2e/cli/test_kubernetes_directory.py
    "kubernetes",
}


@pytest.mark.parametrize("launch", LAUNCHES)
@pytest.mark.parametrize("path", [*REFUSED, *ONLY_SEPARATE])
def test_a_field_is_refused(launch: str, path: str) -> None:
    decision = decision_for(launch, {}, (REFUSED | ONLY_SEPARATE)[path])
    assert decision is not None
    assert bool(decision.conflicts) == (path in REFUSED or launch == "up")


def test_every_field_of_the_schema_has_an_edit() -> None:
    paths = {path for network in NETWORKS for path in schema_fields(network)}
    paths -= {*NAMES, *REFUSED, *ONLY_SEPARATE, *EDITED_ELSEWHERE}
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
