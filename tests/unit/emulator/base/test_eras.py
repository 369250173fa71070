"""Era names are resolved once; all other code reads named behaviors."""

from __future__ import annotations

import re

import pytest

from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.base import eras
from podwire.emulator.base.errors import UsageError
from tests.support.paths import ROOT

TABLE = ROOT / "emulator/base/eras.py"


def test_every_behavior_is_read_and_differs_between_eras() -> None:
    packages = ("podwire", "agents", "emulator", "etcd")
    paths = [path for package in packages for path in (ROOT / package).rglob("*.py")]
    used = set(re.findall(r"\.(\w+)", "".join(path.read_text() for path in paths if path != TABLE)))

    def check(records: list[tuple[object, ...]]) -> None:
        for field in records[0]._fields:
            values = [getattr(record, field) for record in records]
            assert field in used, field
            assert len(set(values)) > 1, field
            if hasattr(values[0], "_fields"):
                check(values)

    check([*eras.ERAS.values()])


def test_the_cluster_file_resolves_the_name() -> None:
    assert load_spec(None).era is eras.MODERN
    assert load_spec("era: '2017'").era is eras.COREOS_2017
    assert load_spec("era: '2017'", era="2018").era is eras.KUBEADM_2018
    with pytest.raises(UsageError, match=r"unknown era '2019' \(available: modern, 2018, 2017\)"):
        load_spec(None, era="2019")
