"""Types the commands of the manual's pages into the shell of a cluster in virtual time."""

from __future__ import annotations

import asyncio
import re
from typing import TYPE_CHECKING, Final

import pytest
import yaml

from podwire.cli.main import main
from podwire.cli.virtual_shell.typist import typist
from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.net.sim.world import simulate
from podwire.testing.backends.virtual import Simulated
from tests.support.documented_commands import Step, matches, parse, read_section
from tests.support.guide_sections import assert_shown, listing, run_async_listing
from tests.support.lessons import EXAMPLE, VERIFY_EXAMPLE, VERIFY_WALKTHROUGH, WALKTHROUGH
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from pathlib import Path

    from podwire import Cluster
    from podwire.apps.learn.walkthrough_verification import Shell

pytestmark = pytest.mark.slow

MANIFEST: Final = "examples/incidents.yaml"
HELLO: Final = "examples/hello.yaml"
PLUGIN: Final = "examples/cni/mine"
# The test starts and stops the cluster in the place of these commands.
LIFECYCLE: Final = (
    "podwire up --detach --nodes 2",
    "podwire up --network gossip --nodes 4 --detach",
    'eval "$(podwire env)"',
    "podwire down",
)
# Counters that vary, so that the page cannot show them, but that must not be 0.
EVIDENCE: Final = (
    r"missed +mcast\s+\d+ +\d+ +0 +[1-9]",
    r"\n +[1-9]\d* +\S+ DROP .* icmptype 3 code 4",
    r"pkt \(dropped [1-9]",
    r"invalid=[1-9]\d* insert=0 .*\n100000",
)


async def follow(step: Step, shell: Shell) -> str:
    """Type a block's commands, check their exit codes and output, and return the output."""
    output = ""
    for command in step.commands:
        if command in LIFECYCLE:
            continue
        done = await shell(command)
        assert done.exit_code == step.exit_code, f"$ {command}\n{done.stdout}"
        output += f"{done.stdout}\n"
    if step.output is not None:
        assert matches(step.output, output), f"The page shows:\n{step.output}\nGot:\n{output}"
    return output


def run_steps(cluster_file: str, *steps: Step) -> str:
    """Follow the steps on a new cluster, and return their output."""
    outputs: list[str] = []

    async def scenario(_: object) -> None:
        machines = Simulated(load_spec(cluster_file))
        await machines.start()
        try:
            async with typist(machines) as shell:
                outputs.extend([await follow(step, shell) for step in steps])
        finally:
            await machines.stop()

    simulate(scenario, seed=0)
    return "".join(outputs)


def copy_example(path: str) -> Step:
    """Return a step that copies a file from examples/ into the shell's file system."""
    return Step(
        (f"mkdir -p $(dirname {path}); cat > {path} <<'EOF'\n{(ROOT / path).read_text()}EOF",)
    )


def test_the_commands_do_what_the_page_shows() -> None:
    page = parse((ROOT / "docs/incidents.md").read_text())
    output = run_steps("nodes: 2", copy_example(MANIFEST), *page.steps)
    for pattern in EVIDENCE:
        assert re.search(pattern, output), pattern


def test_the_example_of_gossip_takes_two_relays() -> None:
    text = (ROOT / "docs/gossip.md").read_text()
    example = parse(text[text.index("```sh") :].partition("\n## ")[0])
    report = read_section("gossip", "Finding and reporting a broken link")
    paths = read_section("gossip", "Choosing paths")
    steps = (*example.steps, *report.steps, *paths.steps)
    output = run_steps("{nodes: 4, network: {type: gossip}}", *steps)
    assert output.count("forwards it to") == 2


@pytest.mark.parametrize("topic", ["faults", "dns"])
def test_the_examples_of_a_guide_print_what_it_shows(topic: str) -> None:
    page = parse((ROOT / f"docs/{topic}.md").read_text())
    assert any(step.output for step in page.steps)
    run_steps("nodes: 2", copy_example(HELLO), *page.steps)


def test_the_documented_cni_plugin_connects_two_nodes() -> None:
    text = (ROOT / "docs/cni-plugin.md").read_text()
    assert (ROOT / PLUGIN).read_text() in text
    examples = map(copy_example, (HELLO, PLUGIN, "examples/cni/install.sh"))
    run_steps("nodes: 2", *examples, *parse(text[text.index("```sh") :]).steps)


@pytest.mark.podwire(time="virtual", nodes=2)
async def test_the_client_of_the_example_waits_for_its_service_and_is_then_quiet(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    web, service, client = yaml.safe_load_all((ROOT / HELLO).read_text())
    await cluster.apply([web, client])
    await asyncio.sleep(30)
    (container,) = (await cluster.get("pod/client"))["status"]["containerStatuses"]
    assert (container["ready"], container["restartCount"]) == (False, 0)

    await cluster.apply(service)
    await cluster.wait("pod/client")
    await asyncio.sleep(1)  # the probe's connection closes
    async with cluster.impair("client", "web", delay="1ms", may_miss=True) as fault:
        await asyncio.sleep(60)
    assert fault.packets == 0


@pytest.mark.podwire(time="virtual", nodes=2)
async def test_the_documented_python_delays_a_link_and_crashes_the_server(
    podwire_cluster: Cluster,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    await podwire_cluster.apply(ROOT / HELLO)
    await podwire_cluster.wait("pod/client")
    heading = "Latency, packet loss and bandwidth limits"
    await run_async_listing("faults", heading, cluster=podwire_cluster)
    assert_shown(capsys.readouterr().out, "faults", heading)

    monkeypatch.chdir(tmp_path)
    (tmp_path / "faults.yaml").write_text(listing("yaml", "faults", "Schedules"))
    await run_async_listing("faults", "Schedules", cluster=podwire_cluster, asyncio=asyncio)
    web = await podwire_cluster.wait("pod/web")
    assert web is not None
    assert web["status"]["containerStatuses"][0]["restartCount"] == 1


@pytest.mark.thorough("repair")
@pytest.mark.parametrize(
    ("source", "arguments"),
    [
        pytest.param(EXAMPLE, VERIFY_EXAMPLE, id="repair"),
        pytest.param(WALKTHROUGH, VERIFY_WALKTHROUGH, id="walk-through"),
    ],
)
def test_a_documented_lesson_passes_its_verification(
    source: str, arguments: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / arguments[-1]).write_text(source)
    assert main(arguments) == 0
