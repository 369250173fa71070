"""Runs one sequence, and waits for the invariants."""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import tempfile
import traceback
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

import podwire
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.net.sim.world import World
from podwire.testing.search.core.shrinker import shrink
from tests.generated.diagnosis.accounting import checked_diagnosis
from tests.generated.diagnosis.commands import Terminal, commands_in
from tests.generated.recovered.addresses import duplicates, violations_of
from tests.generated.recovered.objects import Violation
from tests.generated.soak.operations import Operations, idle_pod
from tests.generated.soak.sequences import WORKLOAD
from tests.generated.soak.setups import SETUPS, cluster_file
from tests.generated.soak.state import StateReader

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Iterable

    from podwire.testing.search.core.shrinker import Schedule

# The pause before each check doubles, between these values.
FIRST_PAUSE_S, LONGEST_PAUSE_S = 4, 60
# A network has this long to recover by itself before the soak looks for a known failure.
REMEDY_AFTER_S: Final = 25
# For each network, the kinds of findings that need an administrator.
KNOWN_FAILURES: Final = {
    # As upstream, pods keep an expired subnet that another node has leased since.
    "flannel": ("stale-subnet",),
    # As upstream, the two sides of a partition can end with rings that cannot be merged.
    "weave": ("ring-conflict",),
    # A node joins or returns while the pods of other nodes occupy all subnets.
    "gossip": ("no-free-subnet",),
}

_WEB: Final = {
    "apiVersion": "apps/v1",
    "kind": "Deployment",
    "metadata": {"name": "web"},
    "spec": {
        "replicas": 3,
        "selector": {"matchLabels": {"app": "web"}},
        "template": {
            "metadata": {"labels": {"app": "web"}},
            "spec": idle_pod("web", "", "web")["spec"],
        },
    },
}


@dataclass
class Result:
    violations: list[Violation] = field(default_factory=list)
    # See ``Operations.errors``.
    step_errors: list[str] = field(default_factory=list)
    # The known failures whose remedies were applied.
    remedied: list[str] = field(default_factory=list)
    # The virtual time from the last heal to the last check.
    recovery_s: float = 0
    log: list[str] = field(default_factory=list)


class _Log(logging.Handler):
    """Collects what the event loop and the components log; an exception is a violation."""

    def __init__(self, result: Result) -> None:
        super().__init__()
        self.setFormatter(logging.Formatter("%(asctime)s %(name)s %(message)s"))
        self._result = result

    def emit(self, record: logging.LogRecord) -> None:
        if record.levelno >= logging.INFO:
            self._result.log.append(self.format(record))
        if record.exc_info and record.levelno >= logging.ERROR:
            self._result.violations.append(Violation("exception", self.format(record)))


class Soak:
    """The phases of a sequence on a running cluster."""

    def __init__(self, cluster: podwire.Cluster, network: str, result: Result) -> None:
        self.cluster = cluster
        self.reader = StateReader(cluster, network)
        self._network = network
        self._result = result
        self._operations = Operations(cluster, self.reader)
        result.step_errors = self._operations.errors

    async def run(self, steps: Schedule) -> None:
        await self.cluster.apply([*SETUPS[self._network].objects, _WEB])
        await self.cluster.wait(WORKLOAD)
        await asyncio.gather(*map(self._operations.perform, steps))
        await self.recover()

    async def recover(self) -> None:
        """Wait for the invariants, and add the violations that last to the result."""
        now = asyncio.get_running_loop().time
        healed_at = now()
        violations = await self._lasting(self._check_running_pods)
        if not violations:
            await self._replace_pods()
            violations = await self._lasting(self.check_all)
        self._result.recovery_s = now() - healed_at
        self._result.violations += violations
        if violations and violations[0].invariant != "diagnose":
            self._result.violations += await self.findings()

    async def _replace_pods(self) -> None:
        for pod in (await self.reader.api.list(PODS, "default", label_selector="app=fill")).items:
            await self._operations.delete_pod(pod["metadata"]["name"])
        for node in self.cluster.nodes:
            await self._operations.create_pod(
                f"on-{node}", node, "last", tolerations=[{"operator": "Exists"}]
            )

    async def _check_running_pods(self) -> list[Violation]:
        state = await self.reader.read()
        # A node without pods may still wait for its own address.
        nodes = [
            Violation("node", f"{node} has pods, but is not Ready")
            for node, kernel in state.kernels.items()
            if kernel.pod_addresses and not state.nodes.get(node)
        ]
        return [*duplicates(state), *nodes] or await self.reader.unreachable(state)

    async def check_all(self) -> list[Violation]:
        """Check all invariants, but the expensive ones only if the others hold."""
        state = await self.reader.read()
        violations = violations_of(state)
        return violations or await self.reader.unreachable(state) or await self.findings()

    async def findings(self) -> list[Violation]:
        return [
            Violation("diagnose", f"{finding.kind}: {finding.cause} {finding.remedy}")
            for finding in await self._problems()
        ]

    async def _problems(self) -> list[podwire.Finding]:
        return [each for each in await checked_diagnosis(self.cluster) if not each.is_note]

    async def _lasting(self, check: Callable[[], Awaitable[list[Violation]]]) -> list[Violation]:
        """Repeat a check until it passes, and return its violations if it never does."""
        waited_s, pause_s = 0, FIRST_PAUSE_S
        while True:
            await asyncio.sleep(pause_s)
            waited_s, pause_s = waited_s + pause_s, min(2 * pause_s, LONGEST_PAUSE_S)
            try:
                violations = await check()
                if violations and waited_s >= REMEDY_AFTER_S:
                    await self._apply_remedies()
            except podwire.PodwireError as error:
                violations = [Violation("unresponsive", str(error))]
            self._result.log += (f"after {waited_s} s: {each.detail}" for each in violations)
            if not violations or waited_s >= SETUPS[self._network].patience_s:
                return violations

    async def _apply_remedies(self) -> None:
        kinds = KNOWN_FAILURES.get(self._network)
        for finding in await self._problems() if kinds else ():
            text = f"{finding.cause} {finding.remedy}"
            # While a remedy takes effect, the finding can only advise to wait.
            commands = commands_in(finding.remedy)
            if finding.kind in kinds and commands and text not in self._result.remedied:
                self._result.remedied.append(text)
                if error := await Terminal(self.cluster).run(commands):
                    self._result.violations.append(Violation("remedy", error))
                # It has outdated the other findings, whose remedies can name the same pods.
                return


@contextlib.asynccontextmanager
async def started(network: str, seed: int, result: Result) -> AsyncIterator[Soak]:
    """Start the cluster of a seed."""
    with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
        json.dump(cluster_file(network, seed), file)
        file.flush()
        async with podwire.Cluster(file.name, name="soak", dns=False, time="virtual") as cluster:
            soak = Soak(cluster, network, result)
            async with soak.reader.etcd:
                yield soak


def run_sequence(network: str, seed: int, steps: Schedule) -> Result:
    result = Result()

    async def main() -> None:
        World.of(asyncio.get_running_loop()).on_log = handler.emit
        async with started(network, seed, result) as soak:
            await soak.run(steps)

    handler = _Log(result)
    logging.root.addHandler(handler)
    try:
        podwire.run(main, time="virtual", seed=seed)
    except Exception:
        result.violations.insert(0, Violation("exception", traceback.format_exc(limit=-6)))
    finally:
        logging.root.removeHandler(handler)
    return result


def shrunk(network: str, seed: int, steps: Schedule, invariant: str, max_runs: int) -> Schedule:
    """Return the simplest schedule that violates the same invariant, of those that were tried."""
    fails: dict[Schedule, bool] = {}

    def first_failing(candidates: Iterable[Schedule]) -> Schedule | None:
        for candidate in candidates:
            if candidate not in fails and len(fails) < max_runs:
                violations = run_sequence(network, seed, candidate).violations
                fails[candidate] = any(each.invariant == invariant for each in violations)
            if fails.get(candidate):
                return candidate
        return None

    return shrink(steps, first_failing)
