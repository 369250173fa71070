"""Every field has an edit, which a test in tests/e2e/cluster applies or refuses."""

from __future__ import annotations

import pytest

from tests.support.cluster.every_field import NETWORKS
from tests.support.cluster.field_edits import (
    FILES,
    LAUNCHES,
    NAMES,
    decision_for,
    schema_fields,
    without,
)
from tests.support.cluster.machine_edits import (
    BASE,
    EDITS,
    ONLY_SEPARATE,
    REFUSED,
    RESTARTS,
    edited,
)
from tests.support.networks import gossip_edits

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
@pytest.mark.parametrize("path", EDITS)
def test_a_field_is_refused(launch: str, path: str) -> None:
    decision = decision_for(launch, BASE, edited(BASE, path))
    assert decision is not None
    assert bool(decision.conflicts) == (path in REFUSED or launch == "up")


def test_every_accepted_edit_is_measured_after_one_restart() -> None:
    assert sorted(path for paths in RESTARTS for path in paths) == sorted(ONLY_SEPARATE)
    assert len({each.check for each in ONLY_SEPARATE.values()}) == len(ONLY_SEPARATE)


def test_every_field_of_the_schema_has_an_edit() -> None:
    paths = {path for network in NETWORKS for path in schema_fields(network)}
    paths -= {*NAMES, *EDITS, *EDITED_ELSEWHERE}
    # Other fields need these, so they are edited together with them.
    paths -= {"links[].delay", "zones.count"}
    missing = [
        path
        for path in sorted(paths)
        if not any(
            decision_for("up", file, shorter)
            for file in FILES.values()
            if (shorter := without(file, path)) != file
        )
    ]
    assert not missing, "add them to every_field.py, and to stored_settings.py if they are stored"
