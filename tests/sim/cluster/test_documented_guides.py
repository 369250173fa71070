"""Follows guides from their ``podwire up`` to their ``podwire down``, in virtual time."""

from __future__ import annotations

import re
import shlex
from dataclasses import replace
from typing import TYPE_CHECKING, Final

import pytest

from podwire.cli import main
from podwire.cli.lifecycle.up import request_of
from podwire.cli.virtual_shell.typist import typist
from podwire.emulator.net.sim.world import simulate
from podwire.testing.backends.virtual import Simulated
from tests.sim.cluster.test_documented_pages import follow
from tests.support.documented_commands import Step, parse
from tests.support.guide_sections import section
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.slow

GUIDES: Final = (
    "ingress",
    "ipv6",
    "load-balancers",
    "network-policies",
    "networks",
    "racks",
    "topologies",
    "troubleshooting",
    "workloads",
)
# It includes the output of the last block.
TOUR: Final = re.compile(r"```sh\npodwire up .*?\npodwire down\n.*?(?=\n#|\Z)", re.DOTALL)
SAVED_FILE: Final = re.compile(r"Save \w+ as `(\S+)`:\n\n```\w+\n(.*?)```", re.DOTALL)


def copy_into_cluster(manifest: str) -> Step:
    text = (ROOT / manifest).read_text()
    return Step((f"mkdir -p examples; cat > {manifest} <<'EOF'\n{text}EOF",))


def follow_tour(tour: str) -> None:
    """Start the cluster of the first command, and type the other commands into its shell."""
    first, *later = parse(tour).steps
    _, arguments = main.parse(shlex.split(first.commands[0])[1:])
    _, spec = request_of(arguments)
    copies = map(copy_into_cluster, re.findall(r"-f (examples/\S+)", tour))
    steps = (*copies, replace(first, commands=first.commands[1:]), *later)

    async def scenario(_: object) -> None:
        machines = Simulated(spec)
        await machines.start()
        try:
            async with typist(machines) as shell:
                for step in steps:
                    await follow(step, shell)
        finally:
            await machines.stop()

    simulate(scenario, seed=0)


@pytest.mark.parametrize(
    ("guide", "heading"),
    [
        *(pytest.param(guide, None, id=guide) for guide in GUIDES),
        ("gossip", "Taking the fastest path"),
    ],
)
def test_the_commands_do_what_the_guide_shows(
    guide: str, heading: str | None, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    text = section(guide, heading)
    # Options of "podwire up" name files in the clone, and files that the reader has saved.
    monkeypatch.chdir(tmp_path)
    (tmp_path / "examples").symlink_to(ROOT / "examples")
    for name, content in SAVED_FILE.findall(text):
        (tmp_path / name).write_text(content)
    tours = TOUR.findall(text)
    assert tours
    for tour in tours:
        follow_tour(tour)
