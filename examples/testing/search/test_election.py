"""The fault search finds an operator that keeps acting after it has lost its Lease."""

import asyncio
import functools

import pytest
from election import operator

PLANTED = pytest.mark.xfail(reason="a search with enough runs finds the planted bug", strict=True)
ROLE = """
apiVersion: v1
kind: ServiceAccount
metadata: {name: operator}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: operator}
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [create, get, update]
- apiGroups: [""]
  resources: [configmaps]
  resourceNames: [status]
  verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: operator}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: operator}
subjects:
- {kind: ServiceAccount, name: operator, namespace: default}
"""
STATUS = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "status"}}


@pytest.mark.podwire(time="virtual", explore=200)
@pytest.mark.parametrize(
    "checks", [pytest.param(False, id="planted", marks=PLANTED), pytest.param(True, id="fixed")]
)
async def test_only_the_current_leader_acts(podwire_cluster, checks):
    terms: list[str] = []
    await podwire_cluster.apply(STATUS)
    await podwire_cluster.apply(ROLE)
    main = functools.partial(operator, terms, checks_expiry=checks)
    async with podwire_cluster.serve(
        main, name="operator", replicas=2, kind="StatefulSet", service_account="operator"
    ):
        async with podwire_cluster.chaos():
            await asyncio.sleep(15)
        await asyncio.sleep(5)

    status = await podwire_cluster.get("configmap/status")
    assert status["data"]["leader"] in ("operator-0", "operator-1")
    assert terms == sorted(terms)
