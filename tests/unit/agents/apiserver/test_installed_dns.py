"""A user's Service replaces the one that came with the cluster."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire.agents.apiserver.inside import InsideAccess
from podwire.agents.apiserver.journal.core.actors import CONTROL_PLANE_AGENT
from podwire.agents.apiserver.registry.installed_dns import inherit_address, is_replaced_by
from podwire.agents.node.core.dns_service import name_of_dns
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.resource import SERVICES
from tests.support.apiserver.api_servers import TOKEN, api_server
from tests.support.builders import service

if TYPE_CHECKING:
    from pathlib import Path

INSTALLED = {
    "metadata": {
        "name": "kube-dns",
        "namespace": "kube-system",
        "labels": {"kubernetes.io/name": "CoreDNS"},
    },
    "spec": {"clusterIP": "10.3.0.10"},
}


@pytest.mark.parametrize(
    ("new", "takes_place"),
    [
        (service("kube-dns", namespace="kube-system"), True),
        (service("mine", namespace="default", clusterIP="10.3.0.10"), True),
        (service("kube-dns", namespace="default"), False),
        (service("mine", namespace="default", clusterIP="10.3.0.11"), False),
    ],
)
def test_the_installed_service_is_replaced(
    new: dict[str, dict[str, str]], takes_place: bool
) -> None:
    assert is_replaced_by(INSTALLED, new, new["metadata"]["namespace"]) == takes_place
    assert not is_replaced_by(None, new, "kube-system")


def test_a_service_of_the_same_name_gets_the_address() -> None:
    own = service("kube-dns", namespace="kube-system")
    inherit_address(INSTALLED, own)
    assert own["spec"]["clusterIP"] == "10.3.0.10"
    other = service("kube-dns", namespace="kube-system", clusterIP="10.3.0.99")
    inherit_address(INSTALLED, other)
    assert other["spec"]["clusterIP"] == "10.3.0.99"


async def test_the_new_service_is_there_whenever_the_watch_reports_it(tmp_path: Path) -> None:
    inside, config = InsideAccess(), KubeConfig("https://127.0.0.1:1", token=TOKEN)
    wanted = service("kube-dns", namespace="kube-system", port=53)
    async with (
        api_server(tmp_path, inside=inside),
        inside.client(config, user_agent=CONTROL_PLANE_AGENT) as installer,
        inside.client(config) as client,
    ):
        old = await installer.create(SERVICES, wanted)
        # The store responds before its watch reports that the old one is deleted.
        new = await client.create(SERVICES, wanted)
        assert new["metadata"]["uid"] != old["metadata"]["uid"]
        assert new["spec"]["clusterIP"] == old["spec"]["clusterIP"]


def test_status_names_the_dns_service_and_whether_the_user_installed_it() -> None:
    assert name_of_dns(None) == ""
    assert name_of_dns(INSTALLED) == "kube-system/kube-dns"
    assert (
        name_of_dns(service("kube-dns", namespace="kube-system"))
        == "kube-system/kube-dns (your own)"
    )
    assert name_of_dns(service("mine", namespace="default")) == "default/mine"
