"""Two running clusters, and a shell in which ``podwire env`` has selected one."""

from __future__ import annotations

import json
import os
import re
import sys
from pathlib import Path

import pytest

import podwire
from tests.support.harness import Podwire

pytestmark = pytest.mark.e2e
OTHER = f"sel{os.getpid()}"
SELECT = 'eval "$ENV_OF_OTHER"'


@pytest.fixture(scope="module")
def shell(home):
    """Return a function that runs a script while the default cluster and OTHER are running."""
    clusters = [Podwire(home, name) for name in ("podwire", OTHER)]
    runner = clusters[0]
    runner.env["PATH"] = f"{Path(sys.executable).parent}:{runner.env['PATH']}"
    try:
        for each in clusters:
            each.podwire("up", "--nodes", "1", "--no-dns", "--detach", "--with-parent", "--fresh")
        runner.env["ENV_OF_OTHER"] = clusters[1].podwire("env").out
        yield lambda *lines: runner.run(["sh", "-ec", "\n".join(lines)])
    finally:
        for each in clusters:
            each.podwire("down")


def test_kubectl_writes_to_the_selected_cluster(shell):
    get = "get configmap mine --ignore-not-found -o name"
    done = shell(
        SELECT,
        "podwire kubectl create configmap mine >/dev/null",
        f"echo default: $(podwire kubectl --name podwire {get})",
        f"echo other: $(podwire kubectl --name {OTHER} {get})",
    )
    assert (done.out, done.err) == ("default:\nother: configmap/mine\n", "")


def test_kubectl_warns_if_only_kubeconfig_selects_another_cluster(shell):
    done = shell(SELECT, "unset PODWIRE_CLUSTER", "podwire kubectl config current-context")
    assert done.out == "podwire\n"
    assert f"KUBECONFIG belongs to {OTHER!r}" in done.err


def test_kubectl_warns_if_kind_has_switched_the_context(shell, home):
    path = home / OTHER / "kubeconfig"
    before = path.read_text()
    path.write_text(before.replace(f"current-context: {OTHER}", "current-context: kind-ci"))
    try:
        warning = shell(SELECT, "podwire kubectl config current-context").err
        assert "is cluster 'ci'" in warning
        shell(re.findall("'(podwire .*)'", warning)[0])
        assert shell(SELECT, "podwire kubectl config current-context").out == f"{OTHER}\n"
    finally:
        path.write_text(before)


def test_a_pasted_remedy_acts_on_the_default_cluster(shell):
    printed = shell(SELECT, "podwire cut --name podwire node-0").out
    assert shell(SELECT, re.findall("'(podwire heal.*)'", printed)[0]).out.startswith("healed")


def test_list_marks_the_selected_cluster(shell):
    found = json.loads(shell(SELECT, "podwire list -o json").out)
    assert [(each["name"], each["state"], each["selected"]) for each in found] == [
        ("podwire", "running", False),
        (OTHER, "running", True),
    ]


async def test_the_python_api_ignores_the_selection(shell, home, monkeypatch):
    monkeypatch.setenv("PODWIRE_HOME", str(home))
    monkeypatch.setenv("PODWIRE_CLUSTER", OTHER)
    async with podwire.Cluster(nodes=1, dns=False) as cluster:
        assert cluster.name != OTHER
    assert json.loads(shell(SELECT, "podwire status -o json").out)["up"]
