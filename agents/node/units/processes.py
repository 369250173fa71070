"""Enters the daemons of a node in its table of processes, for ps, pgrep and kill."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.faults import KUBE_PROXY, KUBELET
from podwire.emulator.userland.shell.processes import Program

if TYPE_CHECKING:
    from podwire.agents.node_base.unit import Unit
    from podwire.emulator.userland.shell.processes import Processes

# The other daemons are listed by the names of their units.
_COMMANDS: Final = {
    KUBELET: "/usr/bin/kubelet --hostname-override={node} --hairpin-mode=hairpin-veth",
    KUBE_PROXY: "/usr/local/bin/kube-proxy --hostname-override={node}",
}


def list_process(unit: Unit, processes: Processes, node: str) -> None:
    """List a daemon whenever it runs.  A signal ends it, and its supervisor restarts it."""
    command, pid = _COMMANDS.get(unit.name, unit.name).format(node=node), 0

    def handle_signal(name: str) -> None:
        unit.restart(is_clean=name != "KILL")

    def update(is_running: bool) -> None:
        nonlocal pid
        processes.programs.pop(pid, None)
        if is_running:
            pid = processes.add_program(Program(command, unit.since, handle_signal))

    unit.on_process = update
    update(not unit.gate.is_dead)
