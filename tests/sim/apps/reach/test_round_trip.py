"""The copy of a dumped cluster keeps a fault; see ``tests/generated/dumps``."""

from __future__ import annotations

import tempfile
from typing import TYPE_CHECKING

import pytest

from podwire import Cluster
from podwire.apps.reach.blueprint.differences import LEFT_OUT, NODES_ARE_NEW
from podwire.apps.reach.blueprint.objects import identity
from podwire.testing.simulation.simulation import Simulation
from tests.generated.diagnosis.changes.change import Change, set_field
from tests.generated.diagnosis.clients import Clients, Flow
from tests.generated.diagnosis.commands import Terminal
from tests.generated.diagnosis.results import Result
from tests.generated.diagnosis.scene import Scene
from tests.generated.diagnosis.shapes import SHAPES, client, server, service
from tests.generated.dumps.outcomes import LOST, SAME_CAUSE, WARNING, Loaded, outcome_of
from tests.generated.dumps.runs import RoundTrip, dump_of

if TYPE_CHECKING:
    from pathlib import Path


async def small_scene() -> Scene:
    scene = Scene(SHAPES[0])
    cluster = scene.cluster = await Cluster(nodes=1, clients=1, time="virtual").__aenter__()
    scene.clients, scene.terminal = Clients(cluster), Terminal(cluster)
    scene.wanted = [Flow("front", "cluster-ip", "shop", 4)]
    site, shop = server("shop", "node-0")
    # Without a probe, the dump would not show on which port the server listens.
    probe = {"tcpSocket": {"port": "http"}}
    shop["spec"]["template"]["spec"]["containers"][0]["readinessProbe"] = probe
    await cluster.apply([site, shop, service("shop"), client("front", "node-0")])
    for name in ("shop", "front"):
        await cluster.wait(f"deployment/{name}")
    return scene


def test_a_wrong_target_port_has_the_same_cause_in_the_copy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    command = set_field(service("shop"), "ports/0/targetPort", 8099)
    change = Change("targetPort", (command,), (("shop", "8099"),), delay_s=3)
    with Simulation(0) as simulation:
        scene = simulation.run(small_scene())
        try:
            healthy = simulation.run(dump_of(scene.cluster))
            result = RoundTrip(simulation, scene, healthy).run(change, Result(0, "small", ()))
        finally:
            simulation.run(scene.cluster.__aexit__(None, None, None))
    assert (result.state, result.error) == (SAME_CAUSE, ""), result


@pytest.mark.parametrize(
    ("warning", "outcome"),
    [
        (f"{NODES_ARE_NEW}.", LOST),
        ("As before: default/shop.", LOST),
        ("Assumed to be open: default/vault.", LOST),
        (f"{LEFT_OUT}: Service (default/vault).", LOST),
        ("Assumed to be open: default/shop.", WARNING),
    ],
)
def test_only_a_warning_about_the_fault_excuses_its_loss(warning: str, outcome: str) -> None:
    healthy, broken = service("shop"), service("shop", selector={"app": "retired"})
    change = Change("selector", (set_field(healthy, "selector/app", "retired"),), (("retired",),))
    before = Loaded([healthy], ["As before: default/shop."], [identity(healthy)])
    after = Loaded([broken], [warning], before.copied)
    assert outcome_of(change, before, after, ["another cause"], still_fails=False) == outcome
