"""The table of kinds, and how one is added."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from podwire.agents.apiserver.definitions import shapes
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery import kinds
from podwire.emulator.kube.apimachinery.kinds import batch, table
from podwire.emulator.kube.apimachinery.kinds.autoscaling.firstversion import to_first, to_newest
from podwire.emulator.kube.apimachinery.kinds.table import KINDS, load_kinds
from podwire.emulator.kube.apimachinery.resources import Registry
from tests.support.apiserver.kind_transcripts import answer_all
from tests.support.examples import example_of

ALARM = """\
$ create batch/v1 alarms
> metadata: {name: wake}
> spec: {sound: beep}
  + spec.volume: 5
  + status: {}
$ status ringing=true
$ get
  Name | Volume | Age
  wake | 5 | 0s
$ with spec.volume=11
  ! spec.volume: Invalid value: 11: must be between 0 and 10
$ change spec.volume=7
$ change spec.sound=bell
  ! spec.sound: Invalid value: "bell": field is immutable
$ delete
  gone
"""


async def test_the_example_of_the_table_is_served(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "alarm.py").write_text(example_of(table.__doc__))
    monkeypatch.setattr(batch, "__path__", [*batch.__path__, str(tmp_path)])
    monkeypatch.setattr(table, "KINDS", (*KINDS, "batch.alarm"))
    assert await answer_all(ALARM) == ALARM


async def test_a_kind_of_another_package_is_served(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "alarm_of_ours.py").write_text(example_of(table.__doc__))
    monkeypatch.syspath_prepend(tmp_path)
    assert await answer_all(ALARM, kinds=("alarm_of_ours",)) == ALARM


def test_a_module_without_a_kind_is_reported() -> None:
    with pytest.raises(UsageError, match=r"kind nosuch: No module named 'nosuch'"):
        load_kinds(("nosuch",))
    with pytest.raises(UsageError, match=r"kind tests\.support\.waiting: .* no KIND"):
        load_kinds(("tests.support.waiting",))


def test_every_file_with_a_record_is_in_the_table() -> None:
    room = Path(kinds.__path__[0])
    files = [path for path in room.glob("*/*.py") if "\nKIND: Final = " in path.read_text()]
    assert sorted(f"{path.parent.name}.{path.stem}" for path in files) == sorted(KINDS)


def test_every_kind_has_the_fields_it_has_upstream() -> None:
    for resource in Registry(load_kinds()).all():
        # Those of metrics-server and kube-aggregator, which are separate programs, have none.
        if resource.strategy.is_measured or resource.group == "apiregistration.k8s.io":
            continue
        shape = shapes().type(resource.schema)
        assert shape is not None, resource.schema
        assert shape.go_name == resource.kind


def test_an_autoscaler_survives_its_first_version() -> None:
    """A client of autoscaling/v1 writes back what it has read."""
    cpu = {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}}
    memory = {"name": "memory", "target": {"type": "AverageValue", "averageValue": "64Mi"}}
    requests = {
        "metric": {"name": "requests", "selector": {"matchLabels": {"a": "b"}}},
        "describedObject": {"kind": "Ingress", "name": "main"},
        "target": {"type": "Value", "value": "10k"},
    }
    hpa: dict[str, Any] = {
        "apiVersion": "autoscaling/v2",
        "metadata": {"name": "web", "annotations": {"mine": "yes"}},
        "spec": {
            "maxReplicas": 3,
            "metrics": [
                {"type": "Resource", "resource": memory},
                {"type": "Object", "object": requests},
                {"type": "Resource", "resource": cpu},
            ],
            "behavior": {"scaleUp": {"selectPolicy": "Min"}},
        },
        "status": {
            "currentReplicas": 2,
            "conditions": [{"type": "AbleToScale", "status": "True"}],
            "currentMetrics": [
                {"type": "Resource", "resource": {"name": "cpu", "current": {"averageValue": "5m"}}}
            ],
        },
    }
    assert to_first(hpa)["spec"] == {"maxReplicas": 3, "targetCPUUtilizationPercentage": 50}
    assert to_newest(to_first(hpa)) == hpa
