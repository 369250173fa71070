"""The choice of controllers names existing ones, and has one for each kind of workload."""

from __future__ import annotations

from podwire.agents.controllers.table import CONTROLLERS
from podwire.apps.reach.blueprint import workloads
from podwire.apps.reach.control_plane import OMITTED, needed_controllers


def test_each_workload_kind_has_one_controller() -> None:
    names = [module.rpartition(".")[2] for module in needed_controllers(workloads.CONTROLLERS)]
    # A CronJob is replaced with a Job.
    for kind in workloads.CONTROLLERS.keys() - {"CronJob"}:
        assert names.count(kind.lower()) == 1


def test_the_omitted_controllers_exist() -> None:
    assert set(OMITTED) < set(CONTROLLERS)
