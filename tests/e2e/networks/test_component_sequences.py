"""Short sequences of the component judge with processes; ``make component-judge`` runs more."""

from __future__ import annotations

import shutil
from typing import TYPE_CHECKING, Final

import pytest

from tests.component_judge.processes import ProcessDriver
from tests.component_judge.runner import Runner
from tests.component_judge.sequences import Action, Step

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

STEPS: Final = (
    Step(Action.BOOT, ("extra-1", "node-1", "controlplane", "node-0", "etcd")),
    Step(Action.VERIFY),
    Step(Action.FREEZE, ("node-0",)),
    Step(Action.EXCHANGE, ("node-1", "extra-1")),
    Step(Action.STOP, ("etcd",)),
    Step(Action.KILL, ("extra-1",)),
    Step(Action.REPAIR, ("node-0", "etcd", "extra-1")),
    Step(Action.VERIFY),
)


@pytest.mark.parametrize("network", ["flannel", "calico", "gossip", "weave"])
def test_remedies_repair_overlapping_faults(network: str, tmp_path: Path) -> None:
    result = Runner(ProcessDriver(network, tmp_path)).run(STEPS)
    assert not result.problems, f"{result}\nlogs: {tmp_path}"


class DataLosingDriver(ProcessDriver):
    """Loses etcd's data when etcd is killed."""

    def kill(self, name: str) -> None:
        super().kill(name)
        if name == "etcd":
            shutil.rmtree(self.directory / "etcd data")


def test_the_judge_notices_lost_objects(tmp_path: Path) -> None:
    components = ("etcd", "controlplane", "node-0")
    verify = Step(Action.VERIFY)
    steps = (Step(Action.BOOT, components), verify, Step(Action.POWER_CYCLE, components), verify)
    result = Runner(DataLosingDriver("flannel", tmp_path)).run(steps)
    assert {"Service/web is lost", "Node/node-0 was replaced"} <= set(result.problems)
