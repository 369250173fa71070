"""Which functions ran, determined by one scan at exit."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, cast

import pytest

from podwire.emulator.base.clock import real_clock
from podwire.emulator.base.cpython import code_layout, profile_recorder
from podwire.emulator.base.cpython.code_layout import Profile, move_code_together
from podwire.emulator.base.cpython.profile_file import ProfileFile
from podwire.emulator.base.cpython.profile_recorder import Coverage, ProfileRecorder
from podwire.emulator.base.rng import real_rng
from podwire.emulator.host.role import RoleEnv

if TYPE_CHECKING:
    from pathlib import Path
    from types import FunctionType


class Pods:
    """What a node does with pods."""

    def __init__(self) -> None:
        self.started: list[str] = []

    def start(self, name: str) -> None:
        self.started.append(name)


def watch_pods(count: int) -> int:
    """What a node does without pods."""
    return count.bit_length()


@pytest.fixture(autouse=True)
def there_is_nothing_else(monkeypatch: pytest.MonkeyPatch) -> None:
    ours = [watch_pods, Pods.__init__, Pods.start]
    monkeypatch.setattr(profile_recorder, "all_functions", lambda: ours)
    monkeypatch.setattr(code_layout, "all_functions", lambda: ours)


def test_one_call_is_enough_to_be_seen() -> None:
    def never(number: int) -> int:
        return number.bit_count()

    def before(number: int) -> int:
        return number.bit_count()

    def after(number: int) -> int:
        return number.bit_count()

    before(1)
    coverage = Coverage(cast("list[FunctionType]", [never, before, after]))
    assert coverage.ran() == []
    after(1)
    assert coverage.ran() == [after]


def run_node(profile: Profile, file: ProfileFile, *, pods: bool = False) -> Profile:
    """Run a node and stop it; return the profile for the next cluster."""

    async def node(env: RoleEnv) -> None:
        env.ready()
        watch_pods(1)
        if pods:
            Pods().start("web")
        raise asyncio.CancelledError

    # As in a new process: code that has run often changes no more.
    for function in profile_recorder.all_functions():
        function.__code__ = function.__code__.replace()
    move_code_together(profile)
    recorder = ProfileRecorder(profile, file, run_pod=Pods.start)
    env = RoleEnv(real_clock(), real_rng())
    with pytest.raises(asyncio.CancelledError):
        asyncio.run(recorder.record(node, env))
    return file.read()


def test_a_node_without_pods_leaves_a_profile_until_one_has_pods(tmp_path: Path) -> None:
    file = ProfileFile("flannel", tmp_path)
    idle = run_node(file.profile, file)
    assert "watch_pods" in idle.functions[__name__]
    assert "Pods.start" not in idle.functions[__name__]
    assert idle.is_current
    assert not idle.with_pods
    written = file.path.stat()

    assert run_node(idle, file) == idle
    assert file.path.stat() == written

    outdated = run_node(idle, file, pods=True)
    assert outdated.functions == idle.functions
    assert not outdated.is_current

    full = run_node(outdated, file, pods=True)
    assert {"watch_pods", "Pods.start", "Pods.__init__"} <= full.functions[__name__]
    assert full.is_current
    assert full.with_pods


def test_a_node_that_did_not_start_leaves_nothing(tmp_path: Path) -> None:
    file = ProfileFile("flannel", tmp_path)

    async def node(env: RoleEnv) -> None:
        raise OSError("no")

    recorder = ProfileRecorder(Profile(), file, run_pod=Pods.start)
    with pytest.raises(OSError, match="no"):
        asyncio.run(recorder.record(node, RoleEnv(real_clock(), real_rng())))
    assert not file.path.exists()
