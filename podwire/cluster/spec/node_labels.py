"""Checks the labels and taints of nodes in the cluster file by the API server's rules."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.names import label_value, qualified_name
from podwire.emulator.spec.fields import Fields, type_name

if TYPE_CHECKING:
    from collections.abc import Iterable

TAINT_EFFECTS: Final = ("NoSchedule", "PreferNoSchedule", "NoExecute")


def read_labels(value: object, where: str) -> dict[str, str]:
    """The labels of a node; raises UsageError for the first that Kubernetes would reject."""
    if not isinstance(value, dict):
        raise UsageError(
            f"{where}: expected a mapping of strings to strings, found {type_name(value)}"
        )
    labels = {}
    for key, content in value.items():
        at = f"{where}.{key}"
        name = _text(key, at)
        _check(qualified_name(name), f"{at}: {name!r} is not a valid label key")
        # People write ``node-component.kubernetes.io/master:`` without a value and mean "".
        text = "" if content is None else _text(content, at)
        _check(label_value(text), f"{at}: {text!r} is not a valid label value")
        labels[name] = text
    return labels


def read_taints(listed: object, where: str) -> tuple[dict[str, str], ...]:
    """The taints of a node; raises UsageError for the first that Kubernetes would reject."""
    if not isinstance(listed, list):
        raise UsageError(f"{where}: expected a list, found {type_name(listed)}")
    taints: dict[tuple[str, str], dict[str, str]] = {}
    for index, item in enumerate(listed):
        taint = Fields(item, f"{where}[{index}]")
        key, value = taint.text("key", ""), taint.text("value", "")
        effect = taint.choice("effect", "NoSchedule", TAINT_EFFECTS)
        taint.declare("key", required=True)
        taint.refuse_unknown()
        if not key:
            raise UsageError(f"{taint.path('key')}: a taint needs a key")
        _check(qualified_name(key), f"{taint.path('key')}: {key!r} is not a valid taint key")
        _check(label_value(value), f"{taint.path('value')}: {value!r} is not a valid taint value")
        if (key, effect) in taints:
            raise UsageError(f"{where}[{index}]: duplicate taint {key!r} with effect {effect}")
        taints[key, effect] = {"key": key, **({"value": value} if value else {}), "effect": effect}
    return tuple(taints.values())


def _text(value: Any, at: str) -> str:
    if isinstance(value, str):
        return value
    raise UsageError(f"{at}: expected a string, found {type_name(value)}; put it in quotes")


def _check(problems: Iterable[str], what: str) -> None:
    for problem in problems:
        raise UsageError(f"{what}: {problem}")
