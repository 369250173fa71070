"""Every lesson fails until it is solved, and ``verify`` finds the mistakes of a lesson."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest
import yaml

from podwire.agents.calico.kubecontrollers import policy
from podwire.agents.calico.node import tunnel
from podwire.apps.learn import catalog, text, verification
from podwire.apps.learn.exercise import FAULT_IS_GONE, unmet
from podwire.apps.learn.lesson import parse
from podwire.apps.learn.partial_solutions import partial_solutions
from podwire.diagnosis.lasting_findings import settled_findings
from podwire.emulator.base.errors import PodwireError
from tests.support.effort import examples
from tests.support.lessons import example_with, on_broken_cluster, perform

if TYPE_CHECKING:
    from podwire.apps.learn.exercise import Exercise
    from podwire.apps.learn.lesson import Lesson

# The longest repair interval of any daemon in the lessons' clusters is Calico's resync (5 minutes).
FAULT_MINUTES = (max(policy.RESYNC_S, tunnel.RESYNC_S) + 30) / 60
# No resync sets a router's interface up or edits the user's objects, and these clusters cost more.
SHORT_MINUTES = {"uplink": 0.25, "interface": 0.25, "ipv6": 0.25, "gateway": 0.25}

# What both ``trace`` and ``diagnose`` must report for each lesson's fault.
CAUSES = {
    "overlay": "firewall drops flannel's VXLAN",
    "services": "Service web",
    "dns": "DNS",
    "policies": "NetworkPolicy protect-web .*8080",
    "bgp": "node-1's firewall drops BGP",
    "gossip": "firewall drops .*gossip",
    "mtu": "1300 bytes .* flannel.1, and node-1's firewall drops the ICMP error",
    "conntrack": "conntrack table of node-1 is full",
    "uplink": "eth1",
    "interface": "eth0",
    "ipv6": "node-1's firewall drops ICMPv6 neighbor discovery",
    "gateway": "HTTPRoute shop is not accepted by Gateway infra/edge",
}


async def check_last_hint(lesson: Lesson, exercise: Exercise, cause: str) -> None:
    """Do what the last hint suggests on the broken cluster."""
    machines, api = exercise._machines, exercise._api
    ((version, source, target),) = re.findall(r"trace (?:-(6) )?(\S+) (\S+)", lesson.hints[-1])
    findings, _ = await settled_findings(api, machines.status, machines.transport)
    traced = await machines.trace(api, "default", source, target, False, False, int(version or 0))
    assert not traced.delivered
    assert findings, traced.cause
    for said in (traced.cause, findings[0].cause):
        assert re.search(cause, said), said


@pytest.mark.thorough(
    "overlay",
    "bgp",
    "services",
    "dns",
    "policies",
    "mtu",
    "conntrack",
    "uplink",
    "interface",
    "ipv6",
    "gateway",
)
@pytest.mark.parametrize("name", catalog.NAMES)
def test_a_built_in_lesson_fails_until_it_is_solved(
    name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    lesson, lines = parse(catalog.read_source(name), name), []
    # Each shortcut needs a new cluster, so only `make thorough` tries them all.
    lesson = replace(lesson, shortcuts=lesson.shortcuts[: examples(len(lesson.shortcuts))])
    solve = verification._solve

    async def diagnose_and_solve(lesson: Lesson, exercise: Exercise) -> None:
        monkeypatch.setattr(verification, "_solve", solve)  # once is enough
        await check_last_hint(lesson, exercise, CAUSES[name])
        await solve(lesson, exercise)

    monkeypatch.setattr(verification, "_solve", diagnose_and_solve)
    monkeypatch.setattr(verification, "LESSON_MINUTES", SHORT_MINUTES.get(name, FAULT_MINUTES))
    verification.verify(lesson, lines.append)
    assert lines[2] == "the checks still pass after the pods are recreated"
    assert lesson.shortcuts
    assert len(lines) == 4 + len(lesson.shortcuts) + bool(partial_solutions(lesson))


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"fault": [{"node": "node-0", "run": "false"}]}, r"fault\[0\]: exit code 1"),
        ({"solution": [{"kubectl": "delete pod client"}]}, "solution: .* cannot be tested"),
        ({"solution": [{"heal": "all"}]}, r"solution\[0\]: no such fault is active"),
        (
            {"shortcuts": [[{"node": "node-1", "run": "sysctl -w net.ipv4.ip_forward=1"}]]},
            r"shortcuts\[0\]: all checks pass",
        ),
        (
            {"solution": [{"node": "node-1", "run": "sysctl -w net.ipv4.ip_forward=1\nsleep 1"}]},
            r"all checks pass without command 2 of solution\[0\]; .* 'optional: REASON'",
        ),
        (
            {
                "checks": [{"goal": "x", "node": "node-0", "run": "ip neigh | grep 172.17.4.101"}],
                "fault": [{"node": "node-0", "run": "ip neigh flush dev eth0"}],
            },
            "fault: the cluster repaired itself",
        ),
    ],
)
def test_a_faulty_lesson_is_reported(
    fields: dict[str, Any], message: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(verification, "LESSON_MINUTES", 0.2)
    with pytest.raises(PodwireError, match=message):
        verification.verify(parse(example_with(**fields), "mine.yaml"), lambda line: None)


def test_half_a_repair_does_not_solve_a_lesson() -> None:
    def delete(ports: str) -> dict[str, str]:
        return {"node": "node-1", "run": f"iptables -t raw -D PREROUTING -p tcp {ports} -j DROP"}

    async def scenario(exercise: Exercise) -> None:
        await perform(exercise, delete("--sport 100:442"))
        *goals, last, problem = text.outcome(await exercise.check(), exercise.lesson).splitlines()
        assert {each.split()[0] for each in goals} == {"ok"}
        assert last == "FAIL  No part of the fault is left."
        assert problem.strip() == "podwire diagnose still finds a problem in its place"
        # The learner's own mistake is not the lesson's fault.
        await perform(exercise, delete("--dport 100:442"), {"kubectl": "run typo --image=ngnix"})
        assert not unmet(await exercise.check())
        assert await exercise._faulty_places()

    on_broken_cluster(catalog.read_source("bgp"), scenario)


def test_another_mistake_in_the_same_object_does_not_hide_the_fault() -> None:
    def patch(spec: str) -> dict[str, str]:
        return {"kubectl": f"""patch service web --type=merge -p '{{"spec":{spec}}}'"""}

    lesson = yaml.safe_load(catalog.read_source("services"))
    check = {"goal": "x", "node": "node-0", "run": "test ! -e /tmp/broken"}
    wrong_port = patch('{"ports":[{"port":80,"targetPort":8080}]}')
    lesson["fault"] = [wrong_port, {"node": "node-0", "run": "touch /tmp/broken"}]

    async def scenario(exercise: Exercise) -> None:
        wrong_selector = patch('{"selector":{"a":"b"}}')
        await perform(exercise, {"node": "node-0", "run": "rm /tmp/broken"}, wrong_selector)
        assert [each.check for each in unmet(await exercise.check())] == [FAULT_IS_GONE]

    on_broken_cluster(yaml.safe_dump({**lesson, "checks": [check]}), scenario)


def test_a_workaround_counts_only_with_a_reason() -> None:
    fields = {
        "fault": [{"node": "node-1", "run": "sysctl -w net.ipv4.ip_forward=0; touch /tmp/broken"}],
        "checks": [{"goal": "x", "node": "node-1", "run": "test ! -e /tmp/broken"}],
        "solution": [{"node": "node-1", "run": "rm /tmp/broken"}],
    }
    with pytest.raises(PodwireError, match=r"still finds the fault; .* 'faultRemains: REASON'"):
        verification.verify(parse(example_with(**fields), "mine.yaml"), lambda line: None)

    async def scenario(exercise: Exercise) -> None:
        await exercise.perform(exercise.lesson.solution)
        assert not unmet(await exercise.check())

    on_broken_cluster(example_with(**fields, faultRemains="It is a workaround."), scenario)
