"""Nothing that the first machine sends reaches beyond the cluster's directory on a member."""

from __future__ import annotations

import json
from typing import Any

import pytest

from podwire.cluster.multihost.member.welcome import read_welcome
from podwire.emulator.base.errors import UsageError
from podwire.etcd.core.access import NO_ACCESS


def roster(machine: str = "a", **node: str) -> dict[str, Any]:
    nodes = [{"name": "node-0", "ip": "172.17.0.201", "host": "127.40.1.1", **node}]
    first = {"name": machine, "nodes": nodes, "address": "", "fingerprint": "", "release": "1"}
    return {"revision": 1, "members": [first]}


def welcome(**fields: Any) -> dict[str, Any]:
    return {
        "cluster": "lab",
        "loopback_range": 40,
        "spec": {"format": 1, "block": 40},
        "roster": roster(),
        "files": {"machine-ca.crt": b"ca"},
        **fields,
    }


@pytest.mark.parametrize(
    "fields",
    [
        {"cluster": "../lab"},
        {"cluster": 1},
        {"loopback_range": 0},
        {"loopback_range": "40"},
        {"files": {}},
        {"files": {"machine-ca.crt": "text"}},
        {"files": {"machine-ca.crt": b"", "../kubeconfig": b""}},
        {"files": {"machine-ca.crt": b"", "ca.key": b""}},
        {"files": {"machine-ca.crt": b"", "machine.key": b""}},
        {"spec": {}},
        {"spec": {"format": 1, "block": 40, "text": "[]"}},
        {"roster": {}},
        {"roster": {"revision": 1, "members": []}},
        {"roster": roster("../a")},
        {"roster": roster(name="../node")},
        {"roster": roster(name="supervisor")},
        {"roster": roster(host="127.0.0.1")},
        {"roster": roster(host="127.40.example")},
        {"roster": roster(ip="none")},
    ],
    ids=str,
)
def test_an_invalid_welcome_is_rejected(fields: dict[str, Any]) -> None:
    with pytest.raises(UsageError, match=r"^the first machine sent an invalid response: .*$"):
        read_welcome(welcome(**fields), {})


@pytest.mark.parametrize("own", [{}, {"source": "local", "hostPaths": ["/srv"]}])
def test_only_the_members_own_options_open_its_host(own: dict[str, Any]) -> None:
    file = {
        "open": True,
        "images": {"source": "registry", "hostPaths": ["/"], "unknown": "stand-in"},
        "nodes": [{"ports": ["8080:30080"]}],
        "etcd": {"endpoints": ["http://etcd.example:2379"], "ip": "172.17.0.52"},
    }
    sent = {"format": 1, "block": 40, "text": json.dumps(file), "is_open": True}
    sent |= {"images": {"hostPaths": ["/etc"]}, "etcd_access": {"cacert": "/etc/ca.crt"}}
    offer = read_welcome(welcome(spec=sent), own)
    spec = offer.request._replace(machine="b").spec()
    assert offer.has_real_images
    assert (spec.image_source, spec.host_paths) == (("local", ("/srv",)) if own else ("", ()))
    assert (spec.is_open, spec.nodes) == (False, ())
    assert (spec.etcd_endpoints, spec.etcd_access) == ((), NO_ACCESS)
    assert spec.has_stand_ins


def test_the_first_machine_cannot_choose_programs_that_a_member_runs() -> None:
    sent = {"format": 1, "block": 40, "text": '{"kubernetes": "/a"}', "kubernetes": "/b"}
    assert (
        read_welcome(welcome(spec=sent), {}).request._replace(machine="b").spec().kubernetes == ""
    )
