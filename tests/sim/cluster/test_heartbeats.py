"""Heartbeats on a dedicated connection are authorized and stored like any other patch."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.apiserver.handlers.heartbeats import renewed
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.virtual.cluster import VirtualCluster
from podwire.emulator.kube.client.heartbeats import USUAL_AFTER_FAILURE, KubeletClient
from podwire.emulator.kube.client.resource import LEASES, NODES, Resource
from podwire.emulator.kube.client.rest import RestClient
from podwire.emulator.net.aio.host_network import HostNetwork
from podwire.emulator.net.sim.world import World, simulate
from tests.support.apiserver.virtual_access import access_of

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable
    from pathlib import Path

NAMESPACE = "kube-node-lease"
THEN, NOW = "2026-01-01T00:00:00.000000Z", "2026-01-01T00:00:10.000000Z"
SPEC = {"holderIdentity": "far", "leaseDurationSeconds": 40, "renewTime": THEN}


def run_scenario(
    folder: Path, scenario: Callable[[VirtualCluster, RestClient], Awaitable[None]], *, rbac: bool
) -> None:
    """With a real node, and Leases of the nodes far and other."""

    async def run(world: World) -> None:
        cluster = await VirtualCluster.start(
            world, load_spec(None, nodes=1, dns=False, rbac=rbac), folder
        )
        async with cluster.make_client() as admin:
            for name in ("far", "other"):
                meta = {"name": name, "namespace": NAMESPACE}
                await admin.create(LEASES, {"metadata": meta, "spec": SPEC})
            await scenario(cluster, admin)

    simulate(run)


async def renew(name: str, access: Any, **spec: Any) -> bool:
    async with KubeletClient(access, network=HostNetwork()) as client:
        return await client.renew(name, {"spec": SPEC | {"renewTime": NOW} | spec})


async def spec_of(admin: RestClient, name: str) -> dict[str, Any]:
    return (await admin.get(LEASES, NAMESPACE, name))["spec"]


@pytest.mark.parametrize(
    "patch",
    [
        {"spec": {"renewTime": "2026-02-30T00:00:00.000000Z"}},
        {"spec": {"renewTime": "2026-01-01T00:00:00Z"}},
        {"spec": {"renewTime": NOW, "leaseDurationSeconds": -1}},
        {"spec": {"renewTime": NOW, "leaseTransitions": [1]}},
        {"spec": {"renewTime": NOW}, "metadata": {"name": "x"}},
        {"spec": {"renewTime": None}},
        [],
    ],
)
def test_only_a_change_of_the_renew_time_skips_validation(patch: Any) -> None:
    lease = {"metadata": {}, "spec": SPEC}
    assert renewed(lease, patch) is None
    assert renewed(lease, {"spec": SPEC | {"renewTime": NOW}})["spec"]["renewTime"] == NOW


@pytest.mark.slow
def test_an_idle_node_makes_no_request_and_its_lease_stays_fresh(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario(cluster: VirtualCluster, admin: RestClient) -> None:
        own = (await admin.list(NODES)).items[0]["metadata"]["name"]
        patched, patch = [], RestClient.patch
        monkeypatch.setattr(
            KubeletClient, "patch", lambda *of, **more: patched.append(of[1]) or patch(*of, **more)
        )
        times = set()
        for _ in range(6):
            await asyncio.sleep(10)
            times.add((await spec_of(admin, own))["renewTime"])
        assert len(times) == 6
        assert not patched
        # Its connection closes, and it recreates the Lease.
        await admin.delete(LEASES, NAMESPACE, own)
        await asyncio.sleep(11)
        assert (await spec_of(admin, own))["holderIdentity"] == own
        await asyncio.sleep(10 * (USUAL_AFTER_FAILURE + 3))
        assert patched.count(LEASES) == 1 + USUAL_AFTER_FAILURE

    run_scenario(tmp_path, scenario, rbac=False)


@pytest.mark.slow
def test_other_changes_are_validated_and_go_through_policies(tmp_path: Path) -> None:
    group = "admissionregistration.k8s.io"
    rule = {"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": ["leases"]}
    specs = {
        ("ValidatingAdmissionPolicy", "validatingadmissionpolicies"): {
            "matchConstraints": {"resourceRules": [rule]},
            "validations": [{"expression": "object.metadata.name != 'other'"}],
        },
        ("ValidatingAdmissionPolicyBinding", "validatingadmissionpolicybindings"): {
            "policyName": "p",
            "validationActions": ["Deny"],
        },
    }

    async def scenario(cluster: VirtualCluster, admin: RestClient) -> None:
        assert not await renew("far", cluster.admin, leaseDurationSeconds=-1)
        assert not await renew("nobody", cluster.admin)
        assert await renew("far", cluster.admin, holderIdentity="new")
        assert await spec_of(admin, "far") == SPEC | {"holderIdentity": "new", "renewTime": NOW}
        for (kind, plural), spec in specs.items():
            resource = Resource(group, "v1", plural, kind, namespaced=False)
            await admin.create(resource, {"metadata": {"name": "p"}, "spec": spec})
        assert not await renew("other", cluster.admin)
        assert await spec_of(admin, "other") == SPEC

    run_scenario(tmp_path, scenario, rbac=False)


@pytest.mark.slow
@pytest.mark.expected_denial("system:node:far")
def test_with_rbac_each_needs_the_right_to_patch(tmp_path: Path) -> None:
    group = "rbac.authorization.k8s.io"

    async def scenario(cluster: VirtualCluster, admin: RestClient) -> None:
        far = access_of(cluster, "system:node:far")
        assert await renew("far", far)
        assert not await renew("other", far)
        rules = [{"apiGroups": ["*"], "resources": ["leases"], "verbs": ["get"]}]
        role = {"apiGroup": group, "kind": "ClusterRole", "name": "r"}
        for kind, fields in {
            "ClusterRole": {"rules": rules},
            "ClusterRoleBinding": {"roleRef": role, "subjects": [{"kind": "User", "name": "eve"}]},
        }.items():
            resource = Resource(group, "v1", f"{kind.lower()}s", kind, namespaced=False)
            await admin.create(resource, {"metadata": {"name": "r"}, **fields})
        assert not await renew("other", access_of(cluster, "eve"))
        assert await spec_of(admin, "far") == SPEC | {"renewTime": NOW}
        assert await spec_of(admin, "other") == SPEC

    run_scenario(tmp_path, scenario, rbac=True)
