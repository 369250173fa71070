"""The patches of ``kubectl apply``."""

from __future__ import annotations

from typing import Any

from podwire.emulator.userland.shell.commands.kubectl.core.applying import (
    is_same,
    last_applied,
    patch,
    with_record,
)

BEFORE = {
    "metadata": {"name": "web", "labels": {"a": "1", "b": "2"}},
    "spec": {"containers": [{"name": "x", "args": ["1"]}, {"name": "y"}], "args": [1, 2]},
}


def test_what_a_file_no_longer_has_is_removed() -> None:
    wanted = {
        "metadata": {"name": "web", "labels": {"b": "3"}},
        "spec": {"containers": [{"name": "x"}], "args": [1]},
    }
    assert patch(BEFORE, wanted, merges_lists=True) == {
        "metadata": {"name": "web", "labels": {"a": None, "b": "3"}},
        "spec": {
            "containers": [{"name": "x", "args": None}, {"name": "y", "$patch": "delete"}],
            "args": [1],
        },
    }
    lists = patch(BEFORE, wanted, merges_lists=False)["spec"]
    assert lists == {"containers": [{"name": "x"}], "args": [1]}


def test_an_object_keeps_what_was_applied() -> None:
    recorded = with_record(BEFORE)
    assert last_applied(recorded) == {
        **BEFORE,
        "metadata": {**BEFORE["metadata"], "annotations": {}},
    }
    assert with_record(recorded) == recorded
    assert last_applied(BEFORE) is None


def test_concurrent_controller_updates_do_not_count_as_a_change() -> None:
    def state(version: str, ready: int, replicas: int) -> dict[str, Any]:
        metadata = {"name": "web", "resourceVersion": version}
        return {
            "metadata": metadata,
            "spec": {"replicas": replicas},
            "status": {"readyReplicas": ready},
        }

    assert is_same(state("1", 0, 1), state("2", 1, 1))
    assert not is_same(state("1", 0, 1), state("2", 0, 2))
