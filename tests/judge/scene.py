"""A running cluster with its application, clients and tools."""

from __future__ import annotations

import asyncio
import contextlib
import json
import tempfile
import time
import traceback
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire import Cluster, PodwireError
from tests.judge.clients import Clients, forbidden_flows, wanted_flows
from tests.judge.commands import Terminal
from tests.judge.shapes import OUTSIDER, WORKLOADS, application
from tests.judge.survey import take_survey

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from tests.judge.changes.change import Change
    from tests.judge.clients import Flow
    from tests.judge.shapes import Shape
    from tests.judge.survey import Survey

_START_S: Final = 300


class Answer(NamedTuple):
    """A failed trace, or a finding."""

    cause: str
    remedy: str

    def __str__(self) -> str:
        return f"{self.cause} | {self.remedy}"


class Scene:
    survey: Survey
    terminal: Terminal

    def __init__(self, shape: Shape) -> None:
        self.shape = shape
        file = Path(tempfile.gettempdir(), "cluster.json")
        file.write_text(json.dumps(shape.cluster_file()))
        self.cluster = Cluster(file, name="judge", time="virtual")
        self.clients = Clients(self.cluster)
        # The CPU time of each tool.
        self.cpu_s = {"trace": 0.0, "diagnose": 0.0}
        # The exceptions that the cluster's callbacks and tasks have raised.
        self.crashes: list[str] = []
        self.wanted = wanted_flows(shape)
        self.forbidden = forbidden_flows(shape)

    async def start(self) -> None:
        """Start the cluster, which runs until the process ends, and wait until it is healthy."""
        cluster, clients = self.cluster, self.clients
        asyncio.get_running_loop().set_exception_handler(self._note_crash)
        await cluster.__aenter__()
        self.terminal = Terminal(cluster)
        await cluster.apply(application(self.shape))
        for name in WORKLOADS:
            await cluster.wait(f"deployment/{name}", timeout=_START_S)
        await asyncio.sleep(20)
        await clients.refresh()
        for _ in range(_START_S // 20):
            if not (failing := await clients.failing(self.wanted, 2)):
                break
            await asyncio.sleep(20)
        assert not failing, {str(each): clients.errors[each] for each in failing}
        assert not await clients.connecting(self.forbidden)
        self.survey = await take_survey(cluster, self.shape, clients.addresses)
        # This also imports kubectl before the process is copied.
        assert not await self.terminal.run(["kubectl annotate configmap site ready=true"])

    def _note_crash(self, _: object, context: dict[str, Any]) -> None:
        if error := context.get("exception"):
            self.crashes.append("".join(traceback.format_exception(error)))

    @contextlib.contextmanager
    def _timed(self, tool: str) -> Iterator[None]:
        began_at = time.process_time()
        try:
            yield
        finally:
            self.cpu_s[tool] += time.process_time() - began_at

    async def make(self, changes: Sequence[Change]) -> list[Change]:
        """Make changes, and return those whose commands were accepted."""
        self.terminal.avoid({machine for each in changes for machine in each.machines})
        made = [each for each in changes if not await self.terminal.run(each.commands)]
        self.forbidden += [flow for each in made for flow in each.forbids]
        return made

    async def wait(self, seconds: float) -> None:
        """Let time pass.  The outside client then is like a new one, without cached neighbors."""
        await asyncio.sleep(seconds)
        for version in self.shape.versions:
            await self.cluster.exec(OUTSIDER, "ip", f"-{version}", "neigh", "flush", "dev", "eth0")
        await self.clients.refresh()

    async def trace(self, flow: Flow) -> Answer | None:
        """Return what ``trace`` reports about a flow; None if it exits with 0."""
        source, target = self.clients.source(flow), self.clients.trace_target(flow)
        try:
            with self._timed("trace"):
                trace = await self.cluster.trace(source, target, udp=flow.via == "dns")
        except PodwireError as error:
            return Answer(str(error), "")
        return None if trace.delivered else Answer(trace.cause, trace.remedy)

    async def diagnose(self) -> list[Answer]:
        with self._timed("diagnose"):
            return [Answer(each.cause, each.remedy) for each in await self.cluster.diagnose()]

    def describe(self, flow: Flow) -> str:
        """Return the arguments of ``podwire trace`` for a flow."""
        udp = " --udp" if flow.via == "dns" else ""
        return f"{self.clients.source(flow)} {self.clients.trace_target(flow)}{udp}"
