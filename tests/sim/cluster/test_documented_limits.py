"""What docs/features.md calls unsupported is unsupported: the probes of docs/tools/limits.yaml."""

from __future__ import annotations

import json
from typing import Any, Final, NamedTuple

import pytest

import podwire
from docs.tools.limit_reference import SOURCE, read_limits
from podwire import Cluster, UsageError
from podwire.cluster.spec.kind_config.decoder import decode
from podwire.cluster.spec.kind_config.translation import Translation
from podwire.etcd.server import flags

pytestmark = pytest.mark.slow

Probe = dict[str, Any]

PROBES: Final[dict[str, Probe]] = {
    f"{row}: {limit.text} ({number})": probe
    for row, limits in read_limits().items()
    for limit in limits
    for number, probe in enumerate(limit.probes, 1)
}
SHARED_CLUSTER: Final = {"network": "calico"}
OUTCOMES: Final = ("rejected", "warned", "prints")


class Result(NamedTuple):
    error: str = ""
    warnings: str = ""
    output: str = ""

    def shows(self, probe: Probe) -> bool:
        """Return whether this is the outcome that a probe expects, in the probe's words."""
        (outcome,) = probe.keys() & OUTCOMES
        text = {"rejected": self.error, "warned": self.warnings, "prints": self.output}[outcome]
        return probe[outcome] in text


async def run_command(cluster: Cluster, probe: Probe) -> Result:
    done = await cluster.exec("node-0", "sh", "-c", probe["run"], stdin=probe.get("stdin", ""))
    if done.exit_code:
        return Result(error=done.stderr or f"exit code {done.exit_code}")
    return Result(warnings=done.stderr, output=done.stdout)


def read_file_or_flags(probe: Probe) -> Result:
    try:
        if "kubeadm" in probe:
            return Result(warnings="\n".join(kind_warnings(probe["kubeadm"])))
        if "etcd" in probe:
            flags.read(probe["etcd"], {})
        else:
            Cluster(probe["cluster"], time="virtual")
    except UsageError as error:
        return Result(error=str(error))
    return Result()


def kind_warnings(patch: dict[str, Any]) -> list[str]:
    config = {
        "apiVersion": "kind.x-k8s.io/v1alpha4",
        "kind": "Cluster",
        "kubeadmConfigPatches": [json.dumps(patch)],
    }
    return Translation(decode(config)).warnings


@pytest.fixture(scope="module")
def command_results() -> dict[str, Result]:
    """Run all commands; those with the same cluster file share a cluster."""
    by_file: dict[str, list[str]] = {}
    for name, probe in PROBES.items():
        if "run" in probe:
            by_file.setdefault(json.dumps(probe.get("cluster", SHARED_CLUSTER)), []).append(name)

    async def run_all() -> dict[str, Result]:
        results = {}
        for file, names in by_file.items():
            fields = {"nodes": 1, **json.loads(file)}
            async with Cluster(fields, time="virtual", dns=False) as cluster:
                for name in names:
                    results[name] = await run_command(cluster, PROBES[name])
        return results

    return podwire.run(run_all, time="virtual", seed=1)


@pytest.mark.parametrize("name", PROBES)
def test_the_limit_still_applies(name: str, command_results: dict[str, Result]) -> None:
    probe = PROBES[name]
    result = command_results[name] if "run" in probe else read_file_or_flags(probe)
    assert result.shows(probe), (
        f"{name}: if this is supported now, remove it from {SOURCE} and run 'make generate'"
    )


@pytest.mark.parametrize(
    "result",
    [Result(), Result(error="sh: 1: ipp: not found"), Result(warnings="stp is not emulated")],
    ids=["accepted", "another error", "only a warning"],
)
def test_a_probe_needs_both_its_outcome_and_its_words(result: Result) -> None:
    assert not result.shows({"rejected": "stp is not emulated"})
