"""A running cluster with its application, clients and tools."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
import tempfile
import time
import traceback
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from podwire import Cluster, PodwireError
from tests.generated.diagnosis.accounting import checked_diagnosis
from tests.generated.diagnosis.answers import Answer, Form
from tests.generated.diagnosis.changes.change import patch
from tests.generated.diagnosis.clients import Clients, forbidden_flows, wanted_flows
from tests.generated.diagnosis.commands import Terminal, on_one_line
from tests.generated.diagnosis.kept import present, settings_of
from tests.generated.diagnosis.shapes import OUTSIDER, WORKLOADS, application
from tests.generated.diagnosis.survey import take_survey

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from tests.generated.diagnosis.changes.change import Change
    from tests.generated.diagnosis.clients import Flow
    from tests.generated.diagnosis.customizations.customization import Customization
    from tests.generated.diagnosis.kept import Check, Setting
    from tests.generated.diagnosis.shapes import Shape
    from tests.generated.diagnosis.survey import Survey

_START_S: Final = 300
_POLL_S: Final = 10
_NOTE: Final = re.compile(r"^Notes?: +(.*(?:\n +.*)*)", re.MULTILINE)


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
        # What the user has set on purpose.
        self.kept: set[Setting | Check] = set()
        # Replaces the target of traces.
        self._traced_as = ""
        self._changed_machines: set[str] = set()

    async def start(self) -> None:
        """Start the cluster, which runs until the process ends, and wait until it is healthy."""
        cluster, clients = self.cluster, self.clients
        asyncio.get_running_loop().set_exception_handler(self._note_crash)
        await cluster.__aenter__()
        self.terminal = Terminal(cluster)
        if self.shape.domain:
            await self._serve_domain(self.shape.domain)
        await cluster.apply(application(self.shape))
        for name in WORKLOADS:
            await cluster.wait(f"deployment/{name}", timeout=_START_S)
        await asyncio.sleep(20)
        await self._verify()
        self.survey = await take_survey(cluster, self.shape, clients.addresses)
        # This imports kubectl, and fills the caches of diagnose, before the process is copied.
        assert not await self.terminal.run(["kubectl annotate configmap vault ready=true"])
        await cluster.diagnose()

    async def _serve_domain(self, domain: str) -> None:
        """Replace the zone of cluster DNS, which does not follow the kubelets' setting."""
        config = await self.cluster.get("configmap/coredns", namespace="kube-system")
        corefile = config["data"]["Corefile"].replace("cluster.local", domain)
        restart = "kubectl -n kube-system rollout restart deployment coredns"
        error = await self.terminal.run([patch(config, {"data": {"Corefile": corefile}}), restart])
        assert not error, error

    async def _verify(self) -> None:
        """Wait until every wanted flow works, and check that no forbidden one does."""
        for _ in range(_START_S // _POLL_S):
            await self.clients.refresh()
            if not (errors := await self.clients.verify(self.wanted)):
                break
            await asyncio.sleep(_POLL_S)
        assert not errors, f"the healthy cluster fails: {errors}"
        admitted = await self.clients.connecting(self.forbidden)
        assert not admitted, f"the healthy cluster admits {[*map(str, admitted)]}"

    async def customize(self, customizations: Mapping[str, Customization]) -> None:
        """Build the customizations, and check that they and everything else work."""
        for each in customizations.values():
            if each.objects:
                await self.cluster.apply([*each.objects])
            patches = [patch(obj, obj) for obj in each.patches]
            error = await self.terminal.run([*patches, *each.commands])
            assert not error, error
            self.wanted += each.wanted
            self.forbidden += each.forbidden
            self.kept.update(each.checks, *map(settings_of, (*each.objects, *each.patches)))
        for obj in self.survey.objects:
            self.kept -= settings_of(obj)
        self.clients.has_gateways = any(each.via == "gateway" for each in self.wanted)
        await asyncio.sleep(max(each.settle_s for each in customizations.values()))
        await self._verify()
        missing = self.kept - await present(self.cluster, self.kept)
        assert not missing, f"the cluster lacks {sorted(map(str, missing))}"
        self.survey = await take_survey(self.cluster, self.shape, self.clients.addresses)
        for name, each in customizations.items():
            self.survey.faults[name] = each.faults(self.survey)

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
        self._changed_machines.update(*(each.machines for each in changes))
        self.terminal.avoid(self._changed_machines)
        made = [each for each in changes if not await self.terminal.run(each.commands)]
        self.wanted += [flow for each in made for flow in each.wants]
        self.forbidden += [flow for each in made for flow in each.forbids]
        for each in made:
            self.kept.update(each.keeps)
            self._traced_as = each.traced_as or self._traced_as
        return made

    async def wait(self, seconds: float) -> None:
        """Let time pass.  The outside client then is like a new one, without cached neighbors."""
        await asyncio.sleep(seconds)
        for version in self.shape.versions:
            await self.cluster.exec(OUTSIDER, "ip", f"-{version}", "neigh", "flush", "dev", "eth0")
        await self.clients.refresh()

    def _trace_arguments(self, flow: Flow) -> tuple[str, str, str]:
        """Return the namespace, the source and the target of a flow's trace."""
        namespace, source = self.clients.source(flow)
        if self._traced_as and flow.via == "gateway":
            namespace, _, target = self._traced_as.partition("/")
            return namespace, source, target
        return namespace, source, self.clients.trace_target(flow)

    async def trace(self, flow: Flow) -> list[Answer]:
        """Return the failure of a flow's trace, or else its cause and its notes."""
        namespace, source, target = self._trace_arguments(flow)
        is_udp = flow.via == "dns"
        try:
            with self._timed("trace"):
                trace = await self.cluster.trace(source, target, udp=is_udp, namespace=namespace)
        except PodwireError as error:
            cause, _, remedy = str(error).partition("\nRemedy: ")
            return [Answer(" ".join(cause.split()), on_one_line(remedy))]
        if not trace.delivered:
            return [Answer(trace.cause, trace.remedy)]
        warnings = [Answer(trace.cause, trace.remedy, Form.WARNING)] if trace.cause else []
        notes = (" ".join(each.split()) for each in _NOTE.findall(trace.text))
        return warnings + [Answer(each, "", Form.NOTE) for each in notes]

    async def diagnose(self) -> list[Answer]:
        with self._timed("diagnose"):
            found = await checked_diagnosis(self.cluster)
        return [Answer(e.cause, e.remedy, Form.NOTE if e.is_note else Form.FAILURE) for e in found]

    def describe(self, flow: Flow) -> str:
        """Return the arguments of ``podwire trace`` for a flow."""
        namespace, source, target = self._trace_arguments(flow)
        options = " --udp" if flow.via == "dns" else ""
        options += f" -n {namespace}" if namespace != "default" else ""
        return f"{source} {target}{options}"
