"""Keeps what a lesson does to a machine across reboots, by writing it to the boot script.

A step is saved only if it has left something that a reboot would wipe.  Steps that wait, or that
change files, pods or Kubernetes objects, must not run again.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.node.boot_script import BOOT_LOG, BOOT_SCRIPT
from podwire.agents.node_base.fault_store import RESPONSE_TIMEOUT_S
from podwire.apps.learn.lesson import Command, FaultStep
from podwire.cluster.client.status import machines_of
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.net.faults import CRASH, POWEROFF, ProcessFault

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Sequence

    from podwire.apps.learn.lesson import Lesson, Step
    from podwire.emulator.host.control.node_changes import NodeChange
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.testing.backends.machines import Machines

_HEADER: Final = "# Configures this machine at each boot."
_APPEND: Final = f"test -e {BOOT_SCRIPT} || echo '{_HEADER}' >{BOOT_SCRIPT}; cat >>{BOOT_SCRIPT}"
# Lists what the journal does not record: background jobs, and namespaces other than those of pods.
_LIST_UNRECORDED: Final = "ps -o pid,args; ip netns list"
_POD_NAMESPACE: Final = "cni-"


class _State(NamedTuple):
    """A machine's journal, and its lines of _LIST_UNRECORDED."""

    changes: list[NodeChange]
    unrecorded: set[str]


def is_lost_by_reboot(change: NodeChange) -> bool:
    """Return whether a change concerns the state that a machine builds again when it boots."""
    if change["pod"] or change["command"][0] == "etcdctl":
        return False
    return change["kind"] != "file" or change["command"][-1].startswith("/run/")


def _identity(change: NodeChange) -> object:
    return change["time"], change["command"], change["effects"]


class Persistence:
    """The boot scripts of a lesson's machines."""

    def __init__(self, lesson: Lesson, machines: Machines, api: RestClient) -> None:
        self._lesson = lesson
        self._machines = machines
        self._api = api
        # What each step of the setup and the fault has changed on its machine, by its place.
        self.changes: dict[str, list[NodeChange]] = {}

    @contextlib.asynccontextmanager
    async def saving(self, step: Step) -> AsyncGenerator[None]:
        """Save a step of the setup or the fault that a block performs; ignore all other steps."""
        lesson = self._lesson
        steps = [*lesson.setup, *lesson.fault] if lesson.fault else []  # not in a walk-through
        if not (isinstance(step, Command) and step.node and step in steps):
            yield
            return
        before = await self._state(step.node)
        yield
        after = await self._state(step.node)
        known = [*map(_identity, before.changes)]
        changes = [each for each in after.changes if _identity(each) not in known]
        self.changes[step.where] = changes
        if not (any(map(is_lost_by_reboot, changes)) or after.unrecorded - before.unrecorded):
            return
        # A lesson that reboots the machine itself relies on the loss.
        later = [*steps[steps.index(step) + 1 :], *lesson.solution]
        if "reboot" not in lesson.valid_tricks and not await self._reboots(later, step.node):
            await self._append(step)

    async def booting(self) -> list[str]:
        """Return the machines that are running, but have not yet run their boot script."""
        machines = machines_of(await self._machines.status())
        names = [each["name"] for each in machines if not (each["ready"] or each.get("fault"))]
        return [name for name in names if await self._has_file(name, BOOT_SCRIPT) is not False]

    async def reboot_notice(self) -> str:
        """Return a sentence about the machines whose boot script may have undone a repair."""
        steps = (*self._lesson.setup, *self._lesson.fault)
        names = dict.fromkeys(
            each.node for each in steps if isinstance(each, Command) and each.node
        )
        rebooted = [name for name in names if await self._has_file(name, BOOT_LOG)]
        if not rebooted:
            return ""
        return (
            f"Rebooted: {', '.join(rebooted)}. A reboot discards the changes of commands such as "
            f"ip and iptables, and runs {BOOT_SCRIPT}."
        )

    async def _has_file(self, machine: str, path: str) -> bool | None:
        """Return None if the machine does not respond."""
        try:
            async with asyncio.timeout(RESPONSE_TIMEOUT_S):
                done = await self._machines.run_on_node(machine, ("test", "-e", path))
        except PodwireError, OSError:
            return None
        return not done.exit_code

    async def _state(self, machine: str) -> _State:
        listed = await self._machines.run_on_node(machine, ("sh", "-c", _LIST_UNRECORDED))
        async with self._machines.connect(machine) as node:
            journal = await node.journal()
        lines = {
            line.strip()
            for line in listed.stdout.splitlines()
            if "ps -o pid,args" not in line and not line.startswith(_POD_NAMESPACE)
        }
        return _State(journal["changes"], lines)

    async def _reboots(self, steps: Sequence[Step], machine: str) -> bool:
        """Return whether one of these steps crashes a machine or powers it off."""
        for entry in (step.entry for step in steps if isinstance(step, FaultStep)):
            if entry is None or entry.kind.name not in (CRASH, POWEROFF):
                continue
            injector = await self._machines.injector(self._api)
            # Planning fails for pods that do not exist yet.
            with contextlib.suppress(PodwireError):
                planned = await injector.plan(entry.kind, *entry.places, **entry.options)
                if ProcessFault(entry.kind.name, machine) in planned:
                    return True
        return False

    async def _append(self, step: Command) -> None:
        """Append a step to the boot script, in a subshell to contain its ``exit`` and variables."""
        text = f"(\n{step.script}\n)\n"
        done = await self._machines.run_on_node(step.node, ("sh", "-ec", _APPEND), text)
        if done.exit_code:
            raise PodwireError(f"cannot write {BOOT_SCRIPT} on {step.node}: {done.stderr.strip()}")
