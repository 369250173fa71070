"""Types the commands of the pages on diagnosis into a cluster in virtual time."""

from __future__ import annotations

import asyncio
import re
from typing import TYPE_CHECKING, Final

import pytest

from podwire.cli.virtual_shell.typist import typist
from tests.sim.cluster.test_documented_pages import HELLO, copy_example, follow, run_steps
from tests.sim.map.test_live import watching
from tests.support.documented_commands import Step, parse
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.slow

COMMAND_AND_PARAGRAPH: Final = re.compile(r"```sh\n(.+)\n```\n\n((?:.+\n)+)")


@pytest.mark.parametrize("page", ["trace", "diagnosis", "changes"])
def test_the_commands_do_what_the_page_shows(page: str) -> None:
    text = (ROOT / f"docs/{page}.md").read_text()
    assert "web" in run_steps("nodes: 2", copy_example(HELLO), *parse(text).steps)


@pytest.mark.podwire(time="virtual", nodes=2, network="calico")
async def test_the_map_shows_what_its_page_quotes(podwire_cluster: Cluster) -> None:
    text = (ROOT / "docs/map.md").read_text()
    await podwire_cluster.apply(ROOT / HELLO)
    await podwire_cluster.wait("pod/client")
    async with typist(podwire_cluster._machines) as shell, watching(podwire_cluster) as frame:
        for command, paragraph in COMMAND_AND_PARAGRAPH.findall(text):
            await follow(Step((command,)), shell)
            async with asyncio.timeout(30):
                for quote in re.findall(r'"(.*?)"', paragraph):
                    while quote not in str((frame["findings"], frame["events"])):
                        await asyncio.sleep(1)
