"""A null in a list or map is decoded as in Go, and breaks nothing."""

from __future__ import annotations

import gzip
import json
import random
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import pytest

from podwire.agents.apiserver import definitions
from podwire.emulator.kube.apimachinery import strict
from podwire.emulator.kube.apimachinery.kinds.table import load_kinds
from podwire.emulator.kube.apimachinery.lifecycle import prepare_create
from podwire.emulator.kube.apimachinery.objects import copy_json
from podwire.emulator.kube.apimachinery.status import StatusError
from podwire.emulator.kube.apimachinery.table import TableOptions, table

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import ResourceType

NOW_S: Final = 1_700_000_000.0
LABELS: Final = {"app": "web"}
POD: Final = {"restartPolicy": "Always", "containers": [{"name": "web", "image": "nginx"}]}
TEMPLATE: Final = {"metadata": {"labels": LABELS}, "spec": POD}
WORKLOAD: Final = {"selector": {"matchLabels": LABELS}, "template": TEMPLATE}
JOB: Final = {"template": {"spec": {**POD, "restartPolicy": "Never"}}}
# Specs that are stored, so that what is laid over them is the only thing wrong.
SPECS: Final[dict[str, Object]] = {
    "Pod": POD,
    "DaemonSet": WORKLOAD,
    "Deployment": WORKLOAD,
    "ReplicaSet": WORKLOAD,
    "StatefulSet": WORKLOAD,
    "ReplicationController": {"template": TEMPLATE},
    "Job": JOB,
    "CronJob": {"schedule": "@hourly", "jobTemplate": {"spec": JOB}},
    "Service": {"ports": [{"port": 80}]},
}
_SHAPES: Final = Path(definitions.__file__).with_name("data") / "shapes.json.gz"
TYPES: Final = json.loads(gzip.decompress(_SHAPES.read_bytes()))


def with_a_null(type_name: str, inside: tuple[str, ...] = ()) -> Iterator[Object]:
    """An object for each list and each map at any depth, with a null in it."""
    if type_name in inside or type_name not in TYPES:
        return
    for name, code in TYPES[type_name]["f"].items():
        inner: list[Any] = list(with_a_null(code.lstrip("[{@"), (*inside, type_name)))
        if code[0] in "[{":
            inner.append(None)
        for value in inner:
            yield {name: {"[": [value], "{": {"a": value}}.get(code[0], value)}


def merged(base: Any, more: Any) -> Any:
    """``more`` laid over ``base``; of two lists the first elements are merged."""
    if isinstance(base, dict) and isinstance(more, dict):
        return {**base, **{key: merged(base.get(key), value) for key, value in more.items()}}
    if isinstance(base, list) and isinstance(more, list) and base and more and more != [None]:
        return [merged(base[0], more[0]), *base[1:]]
    return more


@pytest.mark.slow  # Thousands of objects.
@pytest.mark.parametrize(
    "kind", [kind for kind in load_kinds() if kind.stored], ids=lambda kind: str(kind.schema)
)
def test_an_object_with_a_null_in_any_list_is_stored_and_shown_or_rejected(
    kind: ResourceType,
) -> None:
    base = {"metadata": {"name": "web"}, "spec": SPECS.get(kind.kind, {})}
    for change in with_a_null(kind.schema):
        obj = copy_json(merged(base, change))
        strict.check(obj, kind.schema, definitions.shapes(), strict=True)
        try:
            prepare_create(kind, obj, namespace="default", now=NOW_S, rng=random.Random(1))
        except StatusError:
            continue
        table(kind.printer, [obj], NOW_S, {}, TableOptions("Object", True, "v1"))


def test_nulls_become_the_zero_values_of_their_types() -> None:
    pod = {
        "metadata": {"labels": {"a": None}, "finalizers": [None]},
        "spec": {
            "containers": [None, {"args": [None], "resources": {"limits": {"cpu": None}}}],
            "nodeName": None,
        },
    }
    assert strict.check(pod, "core.v1.Pod", definitions.shapes(), strict=True) == []
    assert pod == {
        "metadata": {"labels": {"a": ""}, "finalizers": [""]},
        "spec": {
            "containers": [{}, {"args": [""], "resources": {"limits": {"cpu": "0"}}}],
            "nodeName": None,
        },
    }
