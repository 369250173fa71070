"""Derives what is wrong with a separately started component, and the command that restores it.

A command names a container, and not its Compose service: ``docker compose start`` also starts the
service's dependencies and all its replicas, and ``docker compose up`` removes scaled replicas.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.cluster.state.start_records import Container, Terminal
from podwire.emulator.base.commands import Command, suggest
from podwire.emulator.host.control.supervisor_messages import AFTER_DEMO

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.cluster.state.start_records import Observation, StartRecord
    from podwire.emulator.host.control.supervisor_messages import Outage, OutageState

# Less than the time that the status waits for a response, so that one wait decides.
FROZEN_AFTER_S: Final = 2.5
# A process that executes itself again has no lock until it has imported its code.
RESTART_WITHIN_S: Final = 20.0

_ENDINGS: Final[dict[OutageState, str]] = {
    "stopped": "is stopped",
    "failed": "has exited with an error",
    "killed": "was killed",
}


def outage_of(name: str, seen: Observation) -> Outage | None:
    """Return the outage of a component; None if it works, starts or is only slow."""
    record = seen.record
    if not seen.is_alive:
        if record.phase == "restarting" and seen.heartbeat_age_s < RESTART_WITHIN_S:
            return None
        if record.phase in ("stopped", "failed"):
            return ended(name, record.phase, record.launch)
        return ended(name, "killed", record.launch)
    if seen.is_suspended or (seen.is_suspended is None and seen.heartbeat_age_s > FROZEN_AFTER_S):
        return _frozen(name, record)
    return lost_address(name, record)


def ended(name: str, state: OutageState, launch: Terminal | Container | None) -> Outage:
    """Return the outage of a component without a process; ``launch`` is None without a record."""
    problem = _ENDINGS[state]
    if isinstance(launch, Terminal) and launch.demo:
        return _ended_in_demo(name, state, launch)
    if isinstance(launch, Terminal) and launch.command:
        advice = f"Start {name} again in a terminal"
        if launch.password_variable:
            advice += f", with etcd's password in {launch.password_variable}"
        if state == "failed":
            advice += ", after correcting the error that it printed"
        return _outage(state, problem, advice, *_repetition(launch))
    if isinstance(launch, Container) and (container := launch.name or launch.id):
        advice = f"Start the container of {name}"
        log = Command(launch.engine, ("logs", container))
        if state == "failed":
            advice += f", after correcting the error that '{log}' shows"
        else:
            # A process that rejects its options exits before it can record that.
            advice += f", and read '{log}' if it exits again"
        outage = _outage(state, problem, advice, Command(launch.engine, ("start", container)))
        if launch.service == name:
            outage["recreate"] = str(launch.compose("up", "-d", "--no-deps", name))
        elif state == "stopped" and launch.service == name.rpartition("-")[0] != "":
            outage["is_replica"] = True
        return outage
    return _outage(state, problem, f"Start {name} again the way it was started before")


def _ended_in_demo(name: str, state: OutageState, launch: Terminal) -> Outage:
    if launch.demo == "ended":
        return _outage("stopped", "has ended with the demo", AFTER_DEMO, suggest("down"))
    advice = f"Press Enter in the demo's pane of {name}"
    if state == "failed":
        advice += ", after correcting the error that it shows"
    if state == "killed":
        advice += "; if you closed that pane, run"
        return _outage(state, _ENDINGS[state], advice, *_repetition(launch))
    return _outage(state, _ENDINGS[state], advice)


def refusing_etcd(endpoints: Sequence[str]) -> Outage:
    """Return the outage of an etcd without a record, at whose addresses nothing listens."""
    problem = f"is not running at {', '.join(endpoints)}"
    return _outage("stopped", problem, "Start etcd there, or correct --etcd-endpoints")


def _repetition(launch: Terminal) -> tuple[Command, Command]:
    variables = [f"{name}={value}" for name, value in launch.variables.items()]
    # "env" accepts a quoted assignment in every shell.
    return Command("cd", (launch.directory,)), Command("env", (*variables, *launch.command))


def _frozen(name: str, record: StartRecord) -> Outage:
    launch = record.launch
    if isinstance(launch, Terminal):
        resume = Command("kill -CONT", (str(record.pid),))
        return _outage("frozen", "is frozen (Ctrl-Z or SIGSTOP)", f"Resume {name}", resume)
    container = launch.name or launch.id
    commands = [Command(launch.engine, ("unpause", container))] if container else []
    return _outage("frozen", "is frozen", f"Unpause the container of {name}", *commands)


def lost_address(name: str, record: StartRecord) -> Outage | None:
    """Return the outage of a running component without its host address, or None."""
    has_moved = record.address_state == "moved"
    # A node restarts by itself with its new address.
    if record.address_state == "present" or (has_moved and not record.is_address_fixed):
        return None
    launch, address = record.launch, record.address
    problem = f"has lost its host address {address}"
    if isinstance(launch, Terminal):
        return _outage("disconnected", problem, f"Give the host the address {address} again")
    if not launch.network:
        advice = f"Connect the container of {name} to its network, with the address {address}"
        return _outage("disconnected", problem, advice)

    options = ["--alias", launch.service] if launch.service else []
    # Unless the Compose file reserves a node's address, another container may have it by now.
    is_reserved = launch.service == name and address == launch.first_address
    if record.is_address_fixed or is_reserved:
        options += ["--ip", address]
    ends = (launch.network, launch.name)
    connect = Command(f"{launch.engine} network connect", (*options, *ends))
    if has_moved:
        disconnect = Command(f"{launch.engine} network disconnect", ends)
        advice = f"Reconnect the container of {name} with that address"
        return _outage("disconnected", problem, advice, disconnect, connect)
    problem = f"has lost its network {launch.network}"
    return _outage("disconnected", problem, f"Reconnect the container of {name}", connect)


def _outage(state: OutageState, problem: str, advice: str, *commands: Command) -> Outage:
    command = " && ".join(map(str, commands))
    return {"state": state, "problem": problem, "advice": advice, "command": command}
