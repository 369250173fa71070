"""The files that ConfigMaps give CoreDNS, and the undos that its review gets."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.diagnosis.core.dns.config_maps import (
    config_undos,
    corefile_source,
    mounted_files,
)
from tests.support.diagnosis.dns import dns_pod
from tests.support.diagnosis.edits import Delete, annotated, edited, with_field
from tests.support.diagnosis.evidence import Fields, api_object
from tests.support.diagnosis.services import cluster_with


def config_map(name: str = "zones", **data: str) -> Fields:
    return api_object("ConfigMap", name, "kube-system", data=data)


MAIN = config_map("coredns", Corefile=". {\n}\n")
ZONES = config_map(a="0\n1\n2\n", b="3")
SOURCE = {"configMap": {"name": "zones"}}


def mounting(volume: Fields = SOURCE, **mount: str) -> Fields:
    """Return a pod with a volume at /zones, besides its Corefile and some unrelated volumes."""
    volumes = {
        "tmp": {"emptyDir": {}},
        "optional": {"configMap": {"name": "absent"}},
        "token": {"configMap": {"name": "kube-root-ca.crt"}},
        "zones": volume,
        "main": {"configMap": {"name": "coredns"}},
    }
    mounts = {name: {"name": name, "mountPath": f"/{name}"} for name in volumes}
    mounts["zones"] |= mount
    spec = {
        "volumes": [{"name": name, **source} for name, source in volumes.items()],
        "containers": [{"name": "main", "volumeMounts": [*mounts.values()]}],
    }
    return dns_pod(spec=spec)


def undos(*writes: Any) -> list[Any]:
    return config_undos(mounting(), edited(cluster_with(MAIN, ZONES), *writes))


def test_the_corefile_is_in_the_mounted_config_map_that_has_that_key() -> None:
    assert corefile_source(mounting(), cluster_with(ZONES, MAIN)) == MAIN
    assert corefile_source(dns_pod(), cluster_with(ZONES, MAIN)) is None


RENAMED = [{"key": "a", "path": "db/first"}, {"key": "absent", "path": "db/second"}]


@pytest.mark.parametrize(
    ("replica", "keys"),
    [
        (mounting(), {"/zones/a": "a", "/zones/b": "b"}),
        (mounting({"projected": {"sources": [SOURCE]}}), {"/zones/a": "a", "/zones/b": "b"}),
        (mounting(with_field(SOURCE, "configMap.items", RENAMED)), {"/zones/db/first": "a"}),
        (mounting(subPath="b", mountPath="/etc/zone"), {"/etc/zone": "b"}),
    ],
)
def test_each_file_has_the_path_at_which_the_container_sees_it(replica: Fields, keys: Any) -> None:
    evidence = cluster_with(MAIN, ZONES, config_map("kube-root-ca.crt", certificate="x"))
    assert mounted_files(replica, evidence) == {
        path: {"config_map": "zones", "key": key, "text": ZONES["data"][key]}
        for path, key in keys.items()
    }


@pytest.mark.parametrize(
    ("write", "action"),
    [
        (Delete(ZONES), "create the ConfigMap again"),
        (config_map("absent", a="1"), "delete the ConfigMap"),
        (config_map(a="0\n1\n2\n4\n", b="3"), "remove the added lines"),
        (config_map(a="0\n1\n2\n4\n", b="3", c="5"), "remove the added entries"),
        (config_map(a="0\n1\n", b="3"), "put the removed lines back"),
        (config_map(), "put the removed entries back"),
        (config_map(a="0\n1\n4\n", b="3"), "restore the former lines"),
        (config_map(a="0\n1\n2\n", c="5"), "restore the former entries"),
    ],
)
def test_the_undo_of_a_whole_change_says_what_it_does(write: Any, action: str) -> None:
    assert undos(write)[-1]["action"] == action


def test_an_undo_has_the_texts_that_it_would_leave() -> None:
    of_main, of_zones = undos(with_field(ZONES, "data.c", "5"), config_map("coredns", Corefile="x"))
    assert (of_main["corefile"], of_main["files"]) == (MAIN["data"]["Corefile"], {})
    assert of_zones["corefile"] is None
    assert of_zones["files"] == {"/zones/a": "0\n1\n2\n", "/zones/b": "3", "/zones/c": None}


def test_no_undo_removes_the_corefile_or_leaves_all_files_alone() -> None:
    assert undos(annotated(ZONES), config_map("unmounted", a="1"), config_map("absent")) == []
    assert config_undos(mounting(), edited(cluster_with(), MAIN)) == []
