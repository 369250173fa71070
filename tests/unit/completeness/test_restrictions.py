"""Each row of a table that restricts data or traffic keeps its object from working."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.agents.calico.control_plane import cluster_policy_admission
from podwire.agents.calico.resources.admission import admit
from podwire.agents.calico.resources.kinds import new_resource
from podwire.agents.calico.resources.unenforced import REJECTED
from podwire.agents.kubelet.core.spec import PodSpec
from podwire.agents.kubelet.core.volumes import VolumeError, check_storage
from podwire.agents.metallb.core.speaker import speaker_config
from podwire.emulator.kube.client.podclaims import UNEMULATED_STORAGE
from podwire.emulator.kube.fields.gaps import gap_of
from podwire.emulator.kube.fields.table import TABLE
from podwire.emulator.kube.metallb.objects import read_peer
from podwire.emulator.kube.metallb.validation import CLOSING
from podwire.emulator.net.topology import Address
from tests.support.builders import stored_pod
from tests.unit.completeness.test_kubernetes_fields import Field, schema_of, walk
from tests.unit.emulator.kube.test_cluster_policy import policy

PEERS = {"nodes": "{}", "domainNames": "[a.example]"}


def test_each_closing_field_has_a_test() -> None:
    """The volumes are tested in ``tests/sim/cluster/test_restrictions.py``, and the peers below."""
    gaps = (
        (field.steps[-1], gap_of(field.entry))
        for (group, kind), entries in TABLE.items()
        for field in walk(Field(group, kind, (), None, None), schema_of(group, kind), entries)
        if field.entry
    )
    assert {name for name, gap in gaps if gap and gap.closes} == {*UNEMULATED_STORAGE, *PEERS}


def test_storage_that_an_earlier_release_has_mounted_still_mounts() -> None:
    nfs = {"nfs": {"server": "a", "path": "/"}}
    objects: dict[str, Any] = {
        "persistentvolumeclaim": {"spec": {"volumeName": "a"}},
        "persistentvolume": {"metadata": {"name": "a"}, "spec": nfs},
    }

    def check(source: dict[str, Any], directories: list[str], *statuses: dict[str, str]) -> None:
        pod = stored_pod(volumes=[{"name": "data", **source}])
        pod["status"] = {"containerStatuses": [*statuses]}
        spec = PodSpec.parse(pod)
        check_storage(
            spec, lambda kind, _: objects[kind], directories.__contains__, lambda _: False
        )

    claim = {"persistentVolumeClaim": {"claimName": "a"}}
    check(claim, ["/var/lib/kubelet/volumes/a"])
    check(nfs, [], {"name": "main", "containerID": "containerd://1"})
    for source in (claim, nfs):
        with pytest.raises(VolumeError, match="nfs volumes are not emulated"):
            check(source, [], {"name": "main"})


@pytest.mark.parametrize("peer", PEERS)
@pytest.mark.parametrize("action", ["Deny", "Pass"])
def test_a_rule_that_would_not_restrict_is_rejected(peer: str, action: str) -> None:
    written = policy("anp", f"egress: [{{action: {action}, to: [{peer}: {PEERS[peer]}]}}]")
    _, errors, _ = cluster_policy_admission(written, None, ())
    assert errors


def test_a_stored_rule_does_not_block_other_edits() -> None:
    written = policy("anp", "egress: [{action: Deny, to: [nodes: {}]}]")
    assert cluster_policy_admission(written, written, ())[1] == ()


@pytest.mark.parametrize(
    ("kind", "path"), [(kind, path) for kind in REJECTED for path in REJECTED[kind]]
)
def test_calico_rejects_a_new_restriction_without_effect(kind: str, path: str) -> None:
    spec: Any = {"node": "a", "autoCreate": "Enabled"}.get(path.rpartition(".")[2], True)
    for step in reversed(path.split(".")):
        spec = {step: spec}
    if kind == "HostEndpoint":
        spec["interfaceName"] = "eth0"
    resource = new_resource(kind, "default", spec)
    assert [each.name for each in admit(resource, None, ()).broken] == [f"spec.{path}"]
    stored = admit(resource, resource, ())
    assert not stored.broken
    assert stored.warnings


@pytest.mark.parametrize("field", CLOSING["BGPPeer"])
def test_metallb_opens_no_session_without_its_password(field: str) -> None:
    value = "secret" if field == "password" else {"name": "secret"}
    spec = {"myASN": 1, "peerASN": 2, "peerAddress": "10.0.0.1", field: value}
    peer = read_peer({"metadata": {"name": "tor", "namespace": "metallb-system"}, "spec": spec})
    own = Address.parse("10.0.0.2/24")
    config, (rejected,) = speaker_config(own.ip, [own], [peer], [])
    assert config.bgp == ()
    assert "password is not emulated" in rejected.reason
