"""The journal of objects under the real API server."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

import pytest

from tests.support.cluster.journal import check_journal
from tests.support.upstream import restarts_api_server
from tests.upstream.test_extensions import new_namespace, running

if TYPE_CHECKING:
    from tests.support.harness import Podwire

pytestmark = pytest.mark.e2e


def test_the_audit_webhook_records_users_writes(cluster: Podwire) -> None:
    here = new_namespace(cluster, "journal")
    placed = '--overrides={"spec": {"nodeName": "node-0", "terminationGracePeriodSeconds": 1}}'
    cluster.kubectl(*here, "run", "evicted", "--image=nginx", placed)
    # Calico's kinds are not stored by the real API server.
    cluster.kubectl("label", "ippools", "--all", "by=kubectl")
    cluster.podwire("calicoctl", "label", "node", "node-0", "by=calicoctl")
    cluster.kubectl("drain", "node-0", "--pod-selector=run=evicted", "--force")
    changes = json.loads(cluster.podwire("changes", "-o", "json").out)["changes"]
    cluster.kubectl("uncordon", "node-0")
    pool, node, cordon, eviction = (each["summary"] for each in changes[-4:])
    assert pool.endswith('metadata.labels.by was added: "kubectl"')
    assert node.endswith('metadata.labels.by was added: "calicoctl"')
    assert cordon.endswith("spec.unschedulable was added: true")
    assert eviction == "Pod journal/evicted was deleted"


@pytest.mark.thorough(
    repeats="tests/e2e/cli/test_changes.py::test_the_journal_survives_a_crash_and_a_stop"
)
@restarts_api_server
def test_the_journal_survives_a_crash() -> None:
    with running("journal", nodes=1) as cluster:
        check_journal(cluster)
        assert not cluster.kubectl("api-resources").err
