"""The files of a pod's volumes, and the tokens and objects that they need."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.agents.kubelet.core.tokens import (
    Token,
    TokenSpec,
    needs_renewal,
    token_spec,
    token_specs,
)
from podwire.agents.kubelet.core.volumes import (
    VolumeError,
    VolumeFiles,
    build_volumes,
    claim_names,
    directory_of,
    env_sources,
    volume_sources,
)
from tests.support.cluster.kubelet_values import CONFIG, NOW, container, pod_spec


def claim(name: str, *, phase: str = "Bound", volume: str = "pv", owner: str = "") -> Any:
    owners = [{"uid": owner, "controller": True}] if owner else []
    return {
        "metadata": {"name": name, "namespace": "shop", "ownerReferences": owners},
        "spec": {"volumeName": volume},
        "status": {"phase": phase} if phase else None,
    }


STORED = {
    ("configmap", "settings"): {"data": {"a": "1", "b": "2"}},
    ("secret", "login"): {"data": {"user": "YWRh"}},
    ("persistentvolume", "pv"): {"spec": {"hostPath": {"path": "/data"}}},
    ("persistentvolumeclaim", "bound"): claim("bound"),
    ("persistentvolumeclaim", "new"): claim("new", phase=""),
    ("persistentvolumeclaim", "unnamed"): claim("unnamed", volume=""),
    ("persistentvolumeclaim", "lost"): claim("lost", volume="gone"),
    ("persistentvolumeclaim", "web-own"): claim("web-own", owner="u1"),
    ("persistentvolumeclaim", "web-v"): claim("web-v", owner="another"),
}


def built(name: str = "v", **source: Any) -> VolumeFiles:
    containers = [container("first"), container(resources={"limits": {"cpu": "2"}})]
    volumes = build_volumes(
        pod_spec(containers=containers, volumes=[{"name": name, **source}]),
        CONFIG,
        lookup=lambda kind, name: STORED.get((kind, name)),
        token=lambda spec: f"for {spec.audience}",
        pod_ips=(),
    )
    return volumes[name]


def test_volumes_from_the_api_are_read_only_and_all_but_config_maps_are_in_memory() -> None:
    config_map = VolumeFiles({"a": b"1", "b": b"2"}, read_only=True, mode=0o644)
    assert built(configMap={"name": "settings"}) == config_map
    secret = VolumeFiles({"user": b"ada"}, read_only=True, in_memory=True)
    assert built(secret={"secretName": "login"}) == secret
    assert built(downwardAPI={}) == VolumeFiles({}, read_only=True, in_memory=True)


def test_items_select_and_rename_keys_and_modes_lose_their_special_bits() -> None:
    items = [{"key": "a", "path": "x", "mode": 0o4777}, {"key": "a", "path": "y"}]
    volume = built(configMap={"name": "settings", "items": items, "defaultMode": 0o2777})
    assert volume == VolumeFiles(
        {"x": b"1", "y": b"1"}, read_only=True, mode=0o777, modes=(("x", 0o777),)
    )


def test_a_projected_volume_joins_its_sources() -> None:
    limit = {"containerName": "app", "resource": "limits.cpu"}
    fields = [
        {"path": "name", "fieldRef": {"fieldPath": "metadata.name"}, "mode": 0},
        {"path": "cpu", "resourceFieldRef": limit},
    ]
    sources = [
        {"serviceAccountToken": {"audience": "vault", "path": "jwt"}},
        {"downwardAPI": {"items": fields}},
        {"secret": {"name": "login"}},
    ]
    assert built(projected={"sources": sources, "defaultMode": 0o400}) == VolumeFiles(
        {"jwt": b"for vault", "name": b"web", "cpu": b"2", "user": b"ada"},
        read_only=True,
        mode=0o400,
        modes=(("name", 0),),
        in_memory=True,
    )
    assert built(projected={}) == VolumeFiles({}, read_only=True, in_memory=True)


def test_an_optional_source_may_lack_its_object_or_a_key() -> None:
    assert built(secret={"secretName": "gone", "optional": True}).files == {}
    items = [{"key": "c", "path": "x"}, {"key": "a", "path": "y"}]
    volume = built(configMap={"name": "settings", "items": items, "optional": True})
    assert volume.files == {"y": b"1"}


def test_other_volumes_are_writable_directories() -> None:
    empty = VolumeFiles({}, read_only=False)
    assert built(emptyDir={}) == built(nfs={"server": "files"}) == empty
    assert built(emptyDir={"medium": "Memory"}) == empty._replace(in_memory=True)
    host = built(hostPath={"path": "/srv", "type": "Directory"})
    assert host == empty._replace(host_path="/srv", host_type="Directory")
    persistent = empty._replace(directory="/data")
    assert built(persistentVolumeClaim={"claimName": "bound"}) == persistent
    assert built("own", ephemeral={}) == persistent


@pytest.mark.parametrize(
    ("source", "cause"),
    [
        ({"secret": {"secretName": "gone"}}, 'secret "gone" not found'),
        (
            {"configMap": {"name": "settings", "items": [{"key": "c"}, {"key": "d"}]}},
            "references non-existent configmap key: c",
        ),
        (
            {"downwardAPI": {"items": [{"path": "x", "resourceFieldRef": {"containerName": "c"}}]}},
            "container c not found",
        ),
        ({"persistentVolumeClaim": {"claimName": "x"}}, 'persistentvolumeclaim "x" not found'),
        ({"persistentVolumeClaim": {"claimName": "lost"}}, 'persistentvolume "gone" not found'),
        (
            {"persistentVolumeClaim": {"claimName": "new"}},
            'PVC shop/new has non-bound phase ("Pending") or empty pvc.Spec.VolumeName',
        ),
        (
            {"persistentVolumeClaim": {"claimName": "unnamed"}},
            'PVC shop/unnamed has non-bound phase ("Bound") or empty pvc.Spec.VolumeName',
        ),
        ({"ephemeral": {}}, "PVC shop/web-v was not created for pod shop/web (pod is not owner)"),
    ],
)
def test_a_failed_mount_names_what_is_missing(source: dict[str, Any], cause: str) -> None:
    with pytest.raises(VolumeError) as raised:
        built(**source)
    assert str(raised.value) == f'MountVolume.SetUp failed for volume "v" : {cause}'


def test_storage_without_a_path_gets_a_directory_of_the_kubelet() -> None:
    assert directory_of({"spec": {"local": {"path": "/mnt"}}}) == "/mnt"
    remote = {"metadata": {"name": "pv"}, "spec": {"nfs": {"path": "/export"}}}
    assert directory_of(remote) == "/var/lib/kubelet/volumes/pv"


def test_each_object_that_volumes_use_is_listed_once() -> None:
    projected = [{"configMap": {"name": "a"}}, {"secret": {"name": "c"}}]
    pod = pod_spec(
        volumes=[
            {"name": "v1", "configMap": {"name": "a"}},
            {"name": "v2", "secret": {"secretName": "b"}},
            {"name": "v3", "projected": {"sources": projected}},
            {"name": "v4", "persistentVolumeClaim": {"claimName": "data"}},
            {"name": "v5", "persistentVolumeClaim": {"claimName": "data"}},
            {"name": "v6", "ephemeral": {}},
        ]
    )
    assert volume_sources(pod) == (("configmap", "a"), ("secret", "b"), ("secret", "c"))
    assert claim_names(pod) == ("data", "web-v6")


def test_each_object_that_environments_use_is_listed_once() -> None:
    env_from = [{"configMapRef": {"name": "a"}}, {"secretRef": {"name": "b"}}]
    env = [
        {"name": "PLAIN", "value": "1"},
        {"name": "C", "valueFrom": {"configMapKeyRef": {"name": "c"}}},
        {"name": "B", "valueFrom": {"secretKeyRef": {"name": "b"}}},
    ]
    pod = pod_spec(initContainers=[container(envFrom=env_from)], containers=[container(env=env)])
    assert env_sources(pod) == (("configmap", "a"), ("secret", "b"), ("configmap", "c"))


def test_a_tokens_lifetime_is_one_that_the_api_server_accepts() -> None:
    assert token_spec({}) == TokenSpec("", 3600)
    for requested, granted in ((599, 600), (601, 601), (2**40, 2**32)):
        assert token_spec({"expirationSeconds": requested}).seconds == granted


def test_volumes_that_request_the_same_token_share_it() -> None:
    sources = [{"secret": {"name": "login"}}, {"serviceAccountToken": {"audience": "vault"}}]
    volumes = [
        {"name": "empty", "emptyDir": {}},
        {"name": "first", "projected": {"sources": sources}},
        {"name": "second", "projected": {"sources": sources}},
    ]
    assert token_specs(pod_spec(volumes=volumes)) == {TokenSpec("vault", 3600): "first"}


def test_a_token_is_renewed_when_it_is_old_or_not_yet_valid() -> None:
    def is_renewed(age_s: float, lifetime_s: int = 1000) -> bool:
        return needs_renewal(TokenSpec("", lifetime_s), Token("jwt", NOW), NOW + age_s)

    assert [is_renewed(age_s) for age_s in (-31, -30, 799, 800)] == [True, False, False, True]
    assert [is_renewed(age_s, 10**6) for age_s in (86399, 86400)] == [False, True]
