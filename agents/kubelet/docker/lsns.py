"""lsns: lists the namespaces of a node and its pods."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.context import whole_number
from podwire.emulator.userland.shell.options import Syntax

if TYPE_CHECKING:
    from podwire.agents.kubelet.docker.runtime import Found, Runtime
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.userland.shell.context import ShellContext

_SYNTAX: Final = Syntax(
    "t|type= p|task= o|output= n|noheadings l|list u|notruncate",
    missing="J|json r|raw P|persistent T|tree W|nowrap output-all",
    most=0,
)
_COLUMNS: Final = ("NS", "TYPE", "NPROCS", "PID", "USER", "NETNSID", "NSFS", "COMMAND")
# Only "-t net" shows these by default.
_NET_COLUMNS: Final = ("NETNSID", "NSFS")
_RIGHT_ALIGNED: Final = ("NS", "NPROCS", "PID", "NETNSID")
# In the order of the numbers of Linux's initial namespaces, which start at _FIRST_INODE.
_TYPES: Final = ("mnt", "net", "time", "cgroup", "pid", "user", "uts", "ipc")
_FIRST_INODE: Final = 4026531832
_INIT: Final = 1


class _Namespace(NamedTuple):
    """A namespace, named by the ID of the process for which it was created."""

    creator: int
    type: str

    @property
    def inode(self) -> int:
        return _FIRST_INODE + (self.creator - _INIT) * len(_TYPES) + _TYPES.index(self.type)


def lsns(runtime: Runtime, ctx: ShellContext, argv: list[str]) -> int:
    """Print each namespace that has a process; a container counts as one."""
    args = _SYNTAX.parse(argv)
    types = args.values("t") or _TYPES
    if unknown := [each for each in types if each not in _TYPES]:
        raise UsageError(f"unknown namespace type: {unknown[0]}")
    columns = [each for each in _COLUMNS if {*types} == {"net"} or each not in _NET_COLUMNS]
    if chosen := args.value("o"):
        columns = chosen.upper().split(",")
    if unknown := [each for each in columns if each not in _COLUMNS]:
        raise UsageError(f"the column {unknown[0]} is not emulated; use {','.join(_COLUMNS)}")
    task = args.value("p", "")
    if task and whole_number(task) is None:
        raise UsageError(f"invalid PID argument: '{task}'")
    containers = {each.record.pid: each for each in runtime.containers()}
    rows = [] if "n" in args.flags else [{each: each for each in columns}]
    members = _members(ctx, containers)
    for namespace in sorted(members, key=lambda each: each.inode):
        commands = members[namespace]
        if namespace.type in types and (not task or whole_number(task) in commands):
            creator = containers.get(namespace.creator)
            rows.append(_row(namespace, commands, ctx.kernel.root, creator))
    widths = {each: max((len(row[each]) for row in rows), default=0) for each in columns}
    for row in rows:
        cells = (
            (str.rjust if each in _RIGHT_ALIGNED else str.ljust)(row[each], widths[each])
            for each in columns
        )
        ctx.out(" ".join(cells).rstrip() + "\n")
    return 0


def _members(ctx: ShellContext, containers: dict[int, Found]) -> dict[_Namespace, dict[int, str]]:
    """Return the command lines in each namespace, by process ID."""
    commands = {_INIT: "/sbin/init"}
    for table in (ctx.processes.programs, ctx.processes.running):
        commands |= {pid: process.command for pid, process in table.items()}
    members: dict[_Namespace, dict[int, str]] = {}
    for pid, command in commands.items():
        creators = _creators(containers[pid]) if pid in containers else {}
        for each in _TYPES:
            members.setdefault(_Namespace(creators.get(each, _INIT), each), {})[pid] = command
    return members


def _creators(found: Found) -> dict[str, int]:
    """Return the creator of each namespace of a container that is not the node's, by its type."""
    sandbox, pod, pid = found.worker.sandbox, found.worker.pod, found.record.pid
    if sandbox is None:
        return {}
    creators = {"mnt": pid, "pid": pid, "ipc": sandbox.pid}
    if not pod.host_network:
        creators |= {"net": sandbox.pid, "uts": sandbox.pid}
    if found.container is not None:  # not the pause process
        creators["cgroup"] = pid
        if found.container.shares_processes:
            creators["pid"] = sandbox.pid
    return creators


def _row(
    namespace: _Namespace, commands: dict[int, str], root: NetNs, creator: Found | None
) -> dict[str, str]:
    pid = min(commands)
    row = {
        "NS": str(namespace.inode),
        "TYPE": namespace.type,
        "NPROCS": str(len(commands)),
        "PID": str(pid),
        "USER": "root",
        "NETNSID": "unassigned" if namespace.type == "net" else "",
        "NSFS": "",
        "COMMAND": commands[pid],
    }
    if namespace.type == "net" and creator is not None and (sandbox := creator.worker.sandbox):
        row |= {"NETNSID": str(root.netnsid(sandbox.ns)), "NSFS": f"/run/netns/{sandbox.ns.name}"}
    return row
