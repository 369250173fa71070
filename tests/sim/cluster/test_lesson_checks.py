"""Fresh pods, backends and faults in lessons."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import pytest
import yaml

from podwire.agents.controllers.namespace.loop import RECHECK_S
from podwire.apps.learn import catalog, text, verification
from podwire.apps.learn.exercise import describe
from podwire.apps.learn.lesson import parse
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.fault_kinds import SUBCOMMANDS
from podwire.emulator.kube.client.resource import NAMESPACES, PODS, SERVICES
from podwire.emulator.net.sim.world import simulate
from tests.support.lessons import EXAMPLE, example_with, on_broken_cluster, perform

if TYPE_CHECKING:
    from podwire.apps.learn.exercise import Exercise

REPAIR = {"node": "node-1", "run": "sysctl -w net.ipv4.ip_forward=1"}
FAULTS: dict[str, dict[str, Any]] = {
    "cut": {"cut": ["node-0", "node-1"]},
    "impair": {"impair": ["client", "web"], "delay": "3s"},
    "crash": {"crash": "web"},
    "poweroff": {"poweroff": "node-1"},
    "hang": {"hang": "dns"},
    "slow": {"slow": "web", "delay": "30s"},
    "incident": {"incident": "vxlan-checksum", "nodes": "node-0"},
    "reset": {"reset": ["client", "web"]},
}


async def names(exercise: Exercise) -> set[str]:
    lists = [await exercise._api.list(kind, "") for kind in (NAMESPACES, PODS, SERVICES)]
    return {f"{obj['kind']}/{obj['metadata']['name']}" for each in lists for obj in each.items}


def test_every_kind_of_fault_can_be_injected_and_healed() -> None:
    async def scenario(exercise: Exercise) -> None:
        # Without its boot script, the node does not get the lesson's fault back when it reboots.
        await perform(exercise, REPAIR, {"node": "node-1", "run": "rm /etc/rc.local"})
        for name, kind in SUBCOMMANDS.items():
            await perform(exercise, FAULTS[name])
            active = (await exercise._machines.injector(exercise._api)).faults()
            assert len(active) == kind.lasts, name
            if name in ("cut", "poweroff"):
                assert describe(await exercise.check()), name
            if kind.lasts:
                await perform(exercise, {"heal": FAULTS[name][name]})
        assert describe(await exercise.check(120)) == ""

    on_broken_cluster(EXAMPLE, scenario)


def test_fresh_pods_differ_each_time_and_are_removed_whenever_a_check_is_cancelled() -> None:
    async def scenario(exercise: Exercise) -> None:
        await perform(exercise, REPAIR)
        before, seen = await names(exercise), set[str]()
        for objects in (1, 2, 3, 4):
            checking = asyncio.create_task(exercise.check())
            while len(fresh := await names(exercise) - before) < objects:
                assert not checking.done()
            assert seen.isdisjoint(fresh)
            seen |= fresh
            checking.cancel()
            await asyncio.wait([checking])
            await asyncio.sleep(3 * RECHECK_S)  # for a pending request and the finalizer
            assert await names(exercise) == before
        assert describe(await exercise.check()) == ""
        await asyncio.sleep(3 * RECHECK_S)
        assert await names(exercise) == before

    checks = yaml.safe_load(EXAMPLE)["checks"]
    checks[1]["backend"] |= {"namespace": "$FRESH", "like": "web"}
    on_broken_cluster(example_with(checks=checks), scenario)


def test_goals_are_listed_in_their_order_whether_or_not_they_were_tested() -> None:
    checks = [
        {"goal": "First.", "node": "node-0", "run": "test -e /tmp/flag"},
        {"goal": "Second.", "probe": {}, "run": "true"},
        {"goal": "Third.", "node": "node-0", "run": "true"},
    ]
    create, remove = ({"node": "node-0", "run": f"{each} /tmp/flag"} for each in ("touch", "rm"))

    async def scenario(exercise: Exercise) -> None:
        lines = text.outcome(await exercise.check(), exercise.lesson).splitlines()
        assert [lines[0], *lines[2:4]] == ["FAIL  First.", "wait  Second.", "ok    Third."]
        await perform(exercise, create)
        results = await exercise.check()
        assert [each.check.goal for each in results] == ["First.", "Second.", "Third."]
        assert text.outcome(results, exercise.lesson) == "ok    First.\nok    Second.\nok    Third."

    source = example_with(cluster={"nodes": 2}, setup=[create], fault=[remove], checks=checks)
    on_broken_cluster(source, scenario)


def test_a_request_that_must_fail_has_to_be_sent_and_blocked() -> None:
    blocked = {
        "goal": "x",
        "probe": {"namespace": "guests"},
        "backend": "web",
        "run": "curl -m 2 http://$BACKEND/?$TOKEN || exit 28; exit 28",
        "exitCode": 28,
    }
    setup = [
        *yaml.safe_load(EXAMPLE)["setup"],
        {"kubectl": "create namespace guests"},
        {"cut": ["node-0", "node-1"]},
    ]

    async def scenario(exercise: Exercise) -> None:
        assert describe(await exercise.check()) == "checks[0]: the request reached the pod web"
        await perform(exercise, {"cut": ["node-0", "node-1"]})
        assert describe(await exercise.check()) == ""
        await perform(exercise, {"kubectl": "delete namespace guests"})
        assert "cannot be tested" in describe(await exercise.check())

    source = example_with(setup=setup, fault=[{"heal": "all"}], checks=[blocked])
    on_broken_cluster(source, scenario)


@pytest.mark.parametrize("has_backend", [True, False])
def test_state_that_a_recreated_pod_loses_is_reported(
    has_backend: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(verification, "CONVERGENCE_S", 5)
    setup = [
        *yaml.safe_load(EXAMPLE)["setup"],
        {"kubectl": "wait --for=condition=Ready pod --all"},
        {"pod": "web", "run": "echo x > /usr/share/nginx/html/file"},
    ]
    check = {"goal": "x", "pod": "client", "run": "curl -fsS -m 2 http://web/file?$TOKEN"}
    check |= {"backend": "web"} if has_backend else {}
    lesson, reports = parse(example_with(setup=setup, checks=[check]), ""), list[tuple[str, ...]]()

    def verify() -> None:
        simulate(
            lambda _: verification._solve_immediately(lesson, lambda *row: reports.append(row))
        )

    if has_backend:
        with pytest.raises(PodwireError, match=r"after the pods are recreated .*404"):
            verify()
    else:
        verify()
        assert "404" in reports[-1][0]
        assert reports[-1][1] == "note"


def test_a_pod_that_cannot_be_recreated_does_not_fail_an_older_lesson(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(verification, "RECREATE_PODS", "false")
    check = {"goal": "x", "pod": "client", "run": "curl -m 2 http://web"}
    lesson = parse(example_with(checks=[check]), "")
    reports = list[tuple[str, ...]]()
    simulate(lambda _: verification._solve_immediately(lesson, lambda *row: reports.append(row)))
    assert "recreating the pods: exit code 1" in reports[-1][0]
    assert reports[-1][1] == "note"


OTHER_POLICY = '{"spec":{"ingress":[{"from":[{"podSelector":{"matchLabels":{"role":"a"}}}]}]}}'
CLAMP = "iptables -t mangle -I FORWARD -p tcp --tcp-flags SYN,RST SYN -j TCPMSS --set-mss 1260"


@pytest.mark.thorough("policies-*")
@pytest.mark.parametrize(
    ("name", "steps"),
    [
        ("mtu", [{"node": "node-1", "run": CLAMP}]),
        (
            "policies",
            [
                {"kubectl": "label pod client role=a"},
                {"kubectl": f"patch netpol protect-web --type=merge -p '{OTHER_POLICY}'"},
            ],
        ),
    ],
)
def test_another_valid_repair_passes(name: str, steps: list[dict[str, Any]]) -> None:
    async def scenario(exercise: Exercise) -> None:
        await perform(exercise, *steps)
        assert describe(await exercise.check()) == ""

    on_broken_cluster(catalog.read_source(name), scenario)
