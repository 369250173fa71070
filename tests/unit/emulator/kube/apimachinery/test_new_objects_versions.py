"""A new object has no resourceVersion; only a revision is rejected."""

from __future__ import annotations

import random

import pytest

from podwire.emulator.kube.apimachinery.kinds.core.configmap import KIND as CONFIG_MAP
from podwire.emulator.kube.apimachinery.lifecycle import prepare_create
from podwire.emulator.kube.apimachinery.status import StatusError


def metadata_after_creation(version: str) -> dict[str, str]:
    obj = {"metadata": {"name": "settings", "resourceVersion": version}}
    prepare_create(CONFIG_MAP, obj, namespace="default", now=0, rng=random.Random(1))
    return obj["metadata"]


@pytest.mark.parametrize("version", ["v1", "0", "00", "", "-1", "1.5"])
def test_a_resource_version_that_is_not_a_revision_is_dropped(version: str) -> None:
    assert "resourceVersion" not in metadata_after_creation(version)


@pytest.mark.parametrize("version", ["1", "010"])
def test_a_resource_version_on_creation_is_rejected(version: str) -> None:
    with pytest.raises(StatusError, match="resourceVersion should not be set"):
        metadata_after_creation(version)
