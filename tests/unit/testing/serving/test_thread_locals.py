"""On the event loop's thread, each instance has its own ``threading.local`` attributes."""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING, Any

import pytest

from podwire.testing.serving import thread_locals

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from tests.support.bare_pods import Pod

    Start = Callable[[str], Pod]


@pytest.fixture(autouse=True)
def _patched() -> Iterator[None]:
    with thread_locals.PATCHES.installed():
        yield


class Registry(threading.local):
    default = "of the class"

    def __init__(self, first: str, *, limit: int = 0) -> None:
        self.held, self.limit = [first], limit

    @property
    def last(self) -> str:
        return self.held[-1]

    @last.setter
    def last(self, value: str) -> None:
        self.held.append(value)


def test_an_instance_starts_with_a_copy_of_the_tests_attributes(start: Start) -> None:
    local, one, other = threading.local(), start("one"), start("other")
    local.setting = "test"
    one(setattr, local, "depth", 1)
    other(delattr, local, "setting")
    assert one(vars, local) == {"setting": "test", "depth": 1}
    assert (other(vars, local), vars(local)) == ({}, {"setting": "test"})
    assert not start("one")(hasattr, local, "depth")
    with pytest.raises(AttributeError, match="depth"):
        other(delattr, local, "depth")


@pytest.mark.parametrize("options", [{}, {"limit": 3}])
def test_the_constructor_runs_for_each_instance(start: Start, options: dict[str, int]) -> None:
    one, other = start("one"), start("other")
    registry = one(Registry, "first", **options)
    one(setattr, registry, "last", "one")
    assert one(vars, registry) == {"held": ["first", "one"], "limit": options.get("limit", 0)}
    assert (registry.held, one(getattr, registry, "last")) == (["first"], "one")
    registry.limit = 7
    assert other(vars, registry) == {"held": ["first"], "limit": 7}
    assert other(getattr, registry, "default") == "of the class"


def test_other_threads_and_the_class_are_unchanged(start: Start) -> None:
    local, pod, seen = threading.local(), start("one"), list[Any]()
    pod(setattr, local, "depth", 1)
    thread = threading.Thread(target=lambda: seen.append(pod(vars, local)))
    thread.start()
    thread.join()
    assert seen == [{}]
    with pytest.raises(TypeError, match="immutable"):
        threading.local.anything = 1
