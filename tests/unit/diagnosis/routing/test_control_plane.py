"""The findings about the programs of a real control plane."""

from __future__ import annotations

from dataclasses import replace

from podwire.diagnosis.core.obstacles.survey import obstacles
from podwire.diagnosis.core.routing.control_plane import failed_programs
from tests.support.diagnosis.evidence import cluster

EXITED = {"state": "failed", "problem": "keeps exiting", "advice": "Read", "command": "logs"}
FROZEN = {"state": "frozen", "problem": "is frozen", "advice": "Resume it", "command": "resume"}


def pod(name: str, conditions=(), **spec: str):
    return {
        "metadata": {"name": name, "namespace": "default"},
        "spec": {"schedulerName": "default-scheduler", **spec},
        "status": {"conditions": conditions},
    }


def test_a_failed_scheduler_explains_only_the_pods_that_wait_for_it() -> None:
    pods = [
        pod("new"),
        pod("bound", nodeName="node-0"),
        pod("foreign", schedulerName="other"),
        pod("too-large", [{"type": "PodScheduled", "status": "False"}]),
    ]
    evidence = cluster("node-0", program_outages={"kube-scheduler": EXITED})
    (obstacle,) = failed_programs(replace(evidence, objects={"Pod": pods}))
    assert obstacle.finding.kind == "daemon-crashed"
    assert obstacle.finding.cause == "kube-scheduler keeps exiting, so new pods stay Pending."
    assert obstacle.pods == {("default", "new")}


def test_a_frozen_api_server_is_the_only_cause_when_other_programs_exit() -> None:
    outages = {"kube-apiserver": FROZEN, "kube-controller-manager": EXITED}
    (obstacle,) = obstacles(cluster("node-0", program_outages=outages, api_error="timeout"))
    assert obstacle.finding.problem == "The API server is frozen"
    assert obstacle.finding.remedy == "Resume it: resume"
