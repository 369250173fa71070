"""Short sequences of the component judge with processes; ``make component-judge`` runs more."""

from __future__ import annotations

import itertools
import shutil
from typing import TYPE_CHECKING, Final

import pytest

from tests.generated.components.processes import ProcessDriver
from tests.generated.components.runner import Runner
from tests.generated.components.sequences import NETWORKS, Action, Step

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

PAIRS: Final = {"_".join(pair): pair for pair in itertools.combinations(sorted(NETWORKS), 2)}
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


@pytest.mark.thorough("flannel", "weave", "calico")
@pytest.mark.parametrize("network", NETWORKS)
def test_remedies_repair_overlapping_faults(network: str, tmp_path: Path) -> None:
    result = Runner(ProcessDriver(network, tmp_path)).run(STEPS)
    assert not result.problems, f"{result}\nlogs: {tmp_path}"


@pytest.mark.thorough(*(pair for pair in PAIRS if pair != "calico_flannel"))
@pytest.mark.parametrize(("first", "second"), PAIRS.values(), ids=list(PAIRS))
def test_the_network_changes_only_on_request(first: str, second: str, tmp_path: Path) -> None:
    """Change the network in both directions; the return finds the data of the first run."""
    plane, verify = ("controlplane",), Step(Action.VERIFY)
    steps = (
        Step(Action.BOOT, ("etcd", "controlplane", "node-0", "extra-1")),
        verify,
        Step(Action.CHANGE_NETWORK, plane, network=second),
        verify,
        Step(Action.CHANGE_NETWORK, plane, network=first),
        verify,
        Step(Action.OMIT_OPTIONS, plane),
        verify,
    )
    result = Runner(ProcessDriver(first, tmp_path)).run(steps)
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
