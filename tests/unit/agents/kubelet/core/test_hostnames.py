"""The hostname of a pod, and its names in /etc/hosts."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.agents.kubelet.core.hostnames import HostnameTooLongError, host_names, kernel_hostname
from tests.support.cluster.kubelet_values import pod_spec

FULL = "db.peers.shop.svc.cluster.local"
NAMED = {"hostname": "db", "subdomain": "peers"}


@pytest.mark.parametrize(
    ("spec", "hostname", "names"),
    [
        ({}, "web", ("web",)),
        (NAMED, "db", (FULL, "db")),
        (NAMED | {"setHostnameAsFQDN": True}, FULL, (FULL, "db")),
        ({"setHostnameAsFQDN": True}, "web", ("web",)),
        (NAMED | {"hostnameOverride": "a.test"}, "a.test", ("a.test",)),
        ({"metadata": {"name": "a" * 64}}, "a" * 63, ("a" * 63,)),
        ({"metadata": {"name": "a" * 62 + "-b"}}, "a" * 62, ("a" * 62,)),
    ],
)
def test_names(spec: dict[str, Any], hostname: str, names: tuple[str, ...]) -> None:
    pod = pod_spec(**spec)
    assert kernel_hostname(pod, "cluster.local") == hostname
    assert host_names(pod, "cluster.local") == names


def test_a_full_name_may_have_64_characters() -> None:
    pod = pod_spec(**NAMED, setHostnameAsFQDN=True)
    room = 64 - len("db.peers.shop.svc.")
    assert len(kernel_hostname(pod, "x" * room)) == 64
    with pytest.raises(HostnameTooLongError, match="64 characters is the max, 65 characters"):
        kernel_hostname(pod, "x" * (room + 1))
