"""A new cluster's initial objects leave its controllers nothing to create."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.agents.apiserver.registry.bootstrap import NAMESPACES
from podwire.agents.controllers.ingress.core import ingress_classes
from podwire.agents.controllers.rootcacertpublisher.core import ROOT_CA, plan_root_ca
from podwire.agents.controllers.serviceaccount.core import DEFAULT_ACCOUNT, plan_account
from podwire.cluster.components.first_objects import first_objects
from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.base.eras import ERAS
from podwire.emulator.base.errors import UsageError

CA = "-----BEGIN CERTIFICATE-----"


def found(era: str) -> dict[tuple[str, str, str], dict[str, Any]]:
    objects = first_objects(CA, ERAS[era].controllers)
    keys = [
        (each["kind"], each["metadata"].get("namespace", ""), each["metadata"]["name"])
        for each in objects
    ]
    assert len({*keys}) == len(keys)
    return dict(zip(keys, objects, strict=True))


@pytest.mark.parametrize("name", NAMESPACES)
def test_namespaces_have_their_default_objects(name: str) -> None:
    objects, namespace = found("modern"), {"metadata": {"name": name}}
    account = objects["ServiceAccount", name, DEFAULT_ACCOUNT]
    assert not plan_account(namespace, account).actions
    assert not plan_root_ca(namespace, objects["ConfigMap", name, ROOT_CA], CA).actions


def test_only_new_kubernetes_has_classes_of_ingresses() -> None:
    names = {each.obj["metadata"]["name"] for each in ingress_classes()}
    assert {key[2] for key in found("modern") if key[0] == "IngressClass"} == names
    assert not [key for key in found("2017") if key[0] == "IngressClass"]


def test_addons_choose_the_classes() -> None:
    addons = load_spec("addons: {ingress: false, storageClass: standard}").addons
    objects = first_objects(CA, ERAS["modern"].controllers, addons)
    classes = [(o["kind"], o["metadata"]["name"]) for o in objects if o["kind"].endswith("Class")]
    assert classes == [("StorageClass", "standard")]


@pytest.mark.parametrize("addons", ["{storageClass: Fast}", "{ingress: 1}", "{dns: false}"])
def test_invalid_addons_are_rejected(addons: str) -> None:
    with pytest.raises(UsageError, match=r"^addons\."):
        load_spec(f"addons: {addons}")
