"""The runner: a process that owns the real network namespaces of one node.

It has a user namespace in which the cluster's user is root, and a PID namespace above all that it
will start, so they terminate with it.  It exchanges JSON and file descriptors with the node over a
SOCK_SEQPACKET socket:

    runner → node   {"ready": true, "first_user"}, with its user namespace; or {"errno", "error"},
                    and it exits
    node → runner   {"id", "op", …}
    runner → node   {"id", …}, or {"id", "errno", "error"}

    op              fields             response
    sandbox         name, hostname,    the link and the network namespace, as descriptors
                    interface
    follow          name, interface    the interface has other addresses, routes or another MTU
    add_device      name, interface    the link of a router's further device, as a descriptor
    follow_router   name, device       like ``follow``, for one device of a router
    watch_routes    name               {"numbers"}: the devices' indexes; two netlink sockets
    end             name
    run             sandbox, argv,     {"pid", "process"}: its PID here, and on the host; the
                    env, cwd, tty,     terminal's master if it has a "tty"
                    root, mounts; the standard streams as descriptors
                    With image and rights, see ``image_roots.py`` and ``confinement.py``, it is a
                    program of a container image.  Its "processes" are its "own" (the default),
                    "shared" by the sandbox, or those of the container with that pid; "group" is
                    the directory of its cgroup.
    exec            pid, argv, env,    the same, for one more program in the container of ``pid``
                    cwd, tty, rights; streams
    kill            pid, signal
    look_up_user    layers, names,     {"result"}: a ``Lookup``; see ``image_users.py``
                    user

When a program started by ``run`` or ``exec`` exits, the node receives {"exit": pid, "code"}.

In a cluster started by root, the user namespace has only unprivileged IDs; see ``root_ids.py``.

A second process stays outside of these namespaces.  Programs that others have started in them, as
``podwire join`` does, are not the runner's children: when their network is gone, this process kills
them.
"""

from __future__ import annotations

import contextlib
import errno
import json
import os
import resource
import select
import signal
import socket
import sys
import time
from typing import TYPE_CHECKING, Any, Final, NoReturn

from podwire.emulator.host.linux import calls, link_device, netlink
from podwire.emulator.host.linux.containers import ALL, Program, make_root, start
from podwire.emulator.host.linux.image_users import look_up_in_image
from podwire.emulator.host.linux.leftovers import end_programs
from podwire.emulator.host.linux.pause import start_pause
from podwire.emulator.host.linux.root_ids import (
    become_container_root,
    container_root,
    enter_nested,
)
from podwire.emulator.host.linux.user_namespace import enter

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Sequence

    # Fields, and descriptors that are given away.
    Response = tuple[dict[str, Any], list[int]]

# A node with a thousand peers has as many routes, of some 50 bytes each.
MAX_MESSAGE: Final = 1 << 20
MAX_DESCRIPTORS: Final = 8
OWN_NAMESPACES: Final = calls.NEWPID | calls.NEWNET | calls.NEWNS | calls.NEWUTS | calls.NEWIPC
# Processes and threads of a node's real programs, as one of them may fork without end.  Kubelets
# have such a limit where podPidsLimit is set.
MAX_PROCESSES: Final = 8192
# The dedicated namespaces of a sandbox, and the files of /proc/self/ns.
SANDBOX_KINDS: Final = {"net": calls.NEWNET, "uts": calls.NEWUTS, "ipc": calls.NEWIPC}


def own_namespace(kind: str) -> int:
    """A descriptor of a namespace that this process is in."""
    return os.open(f"/proc/self/ns/{kind}", os.O_RDONLY | os.O_CLOEXEC)


class Sandbox:
    """The namespaces of one pod or node."""

    def __init__(self, interface: dict[str, Any]) -> None:
        self.interface = interface
        self.router_devices: dict[str, dict[str, Any]] = {}
        self.namespaces = {kind: own_namespace(kind) for kind in SANDBOX_KINDS}
        # Process 1 of all containers, if they share their processes, and its PID namespace.
        self.pause = 0
        self.pids = -1

    def close(self) -> None:
        """Close the namespaces' descriptors, and kill the pause process."""
        for descriptor in self.namespaces.values():
            os.close(descriptor)
        if self.pause:
            os.close(self.pids)
            os.kill(self.pause, signal.SIGKILL)


class Runner:
    """Serves the requests of one node."""

    def __init__(self, node: socket.socket, living: socket.socket) -> None:
        """``living`` receives the list of existing network namespaces."""
        self._node = node
        self._living = living
        self._home = {kind: own_namespace(kind) for kind in SANDBOX_KINDS}
        self._home_pids = own_namespace("pid")
        # The pidfds of the child processes, by PID.
        self._programs: dict[int, int] = {}
        # The PIDs of pause processes, whose exits are not reported to the node.
        self._pauses: set[int] = set()
        self._events = select.poll()
        self.sandboxes: dict[str, Sandbox] = {}
        self.operations: dict[str, Callable[..., Response]] = {
            "sandbox": self.sandbox,
            "follow": self.follow,
            "add_device": self.add_device,
            "watch_routes": self.watch_routes,
            "follow_router": self.follow_router,
            "end": self.end,
            "run": self.run,
            "exec": self.exec,
            "kill": self.kill,
            "look_up_user": self.look_up_user,
        }

    def sandbox(
        self, streams: Sequence[int], name: str, hostname: str, interface: dict[str, Any]
    ) -> Response:
        """Create a pod's or node's namespaces, and the link to the emulated side."""
        calls.unshare(calls.NEWNET | calls.NEWUTS | calls.NEWIPC)
        try:
            link_fd = link_device.open_device(interface["name"])
            try:
                link_device.set_up(interface)
                socket.sethostname(hostname)
                made = self.sandboxes[name] = Sandbox(interface)
            except BaseException:
                os.close(link_fd)
                raise
            self._report_living(made.namespaces["net"])
            return {}, [link_fd, os.dup(made.namespaces["net"])]
        finally:
            self._go_home()

    def follow(self, streams: Sequence[int], name: str, interface: dict[str, Any]) -> Response:
        """Change a sandbox's interface as the emulated ones have changed."""
        made = self.sandboxes[name]
        calls.setns(made.namespaces["net"], calls.NEWNET)
        try:
            link_device.follow(made.interface, interface)
            made.interface = interface
            return {}, []
        finally:
            self._go_home()

    def add_device(self, streams: Sequence[int], name: str, interface: dict[str, Any]) -> Response:
        """Give a router's sandbox another device."""
        with self._in_network(name):
            descriptor = link_device.add_device(interface)
        return {}, [descriptor]

    def watch_routes(self, streams: Sequence[int], name: str) -> Response:
        """Return a sandbox's devices, and netlink sockets for route notifications and dumps."""
        with self._in_network(name):
            routes = netlink.RTMGRP_IPV4_ROUTE | netlink.RTMGRP_IPV6_ROUTE
            rules = netlink.RTMGRP_IPV4_RULE | netlink.RTMGRP_IPV6_RULE
            groups = (netlink.RTMGRP_LINK | routes | rules, 0)
            numbers = {device: number for number, device in socket.if_nameindex()}
            return {"numbers": numbers}, [netlink.open_socket(each).detach() for each in groups]

    def follow_router(self, streams: Sequence[int], name: str, device: dict[str, Any]) -> Response:
        """Change a device of a router's sandbox as the emulated one has changed."""
        known = self.sandboxes[name].router_devices
        with self._in_network(name):
            empty = {"up": False, "addresses": [], "loopbacks": [], "routes": []}
            link_device.follow_router(known.get(device["name"], empty), device)
            known[device["name"]] = device
        return {}, []

    @contextlib.contextmanager
    def _in_network(self, name: str) -> Generator[None]:
        calls.setns(self.sandboxes[name].namespaces["net"], calls.NEWNET)
        try:
            yield
        finally:
            self._go_home()

    def end(self, streams: Sequence[int], name: str) -> Response:
        """Forget a sandbox; the programs in it end."""
        made = self.sandboxes.pop(name, None)
        if made is not None:
            made.close()
            self._report_living()
        return {}, []

    def run(
        self,
        streams: Sequence[int],
        sandbox: str,
        root: str = "",
        mounts: Sequence[dict[str, Any]] = (),
        image: dict[str, Any] | None = None,
        processes: str | int = "own",
        **program: Any,
    ) -> Response:
        """Start a container: its mounts are its own, the rest is the sandbox's."""
        made = self.sandboxes[sandbox]

        def enter() -> None:
            for kind, flag in SANDBOX_KINDS.items():
                calls.setns(made.namespaces[kind], flag)
            make_root(root, mounts, image)

        pids = -1
        if processes == "shared":
            pids = self._shared_processes(made)
        elif processes != "own":
            pids = self._programs[int(processes)]
        return self._start(program, streams, enter, pids)

    def _shared_processes(self, sandbox: Sandbox) -> int:
        """The PID namespace of a sandbox, which is made for its first container."""
        if not sandbox.pause:
            calls.unshare(calls.NEWPID)
            try:
                sandbox.pause = start_pause()
                sandbox.pids = own_namespace("pid_for_children")
            finally:
                calls.setns(self._home_pids, calls.NEWPID)
            self._pauses.add(sandbox.pause)
            self._watch_end(sandbox.pause)
        return sandbox.pids

    def exec(self, streams: Sequence[int], pid: int, **program: Any) -> Response:
        """Start one more program in a container."""
        container = self._programs[pid]

        def enter() -> None:
            calls.setns(container, ALL)
            become_container_root()

        return self._start(program, streams, enter, container)

    def _start(
        self,
        program: dict[str, Any],
        streams: Sequence[int],
        enter: Callable[[], None],
        pids: int,
    ) -> Response:
        """Start a program in a PID namespace, or in a new one if it is -1."""
        try:
            if pids < 0:
                calls.unshare(calls.NEWPID)
            else:
                calls.setns(pids, calls.NEWPID)
            started = start(Program(**program), streams, enter)
        finally:
            calls.setns(self._home_pids, calls.NEWPID)
        descriptor = self._watch_end(started.pid)
        response = {"pid": started.pid, "process": _number_outside(descriptor)}
        return response, [] if started.terminal < 0 else [started.terminal]

    def _watch_end(self, pid: int) -> int:
        """Have ``_ended`` called when a child exits; returns its descriptor."""
        descriptor = self._programs[pid] = calls.pidfd_open(pid)
        self._events.register(descriptor, select.POLLIN)
        return descriptor

    def kill(self, streams: Sequence[int], pid: int, signal: int) -> Response:
        """Send a signal; it is no error if the program has exited."""
        if pid in self._programs:
            os.kill(pid, signal)
        return {}, []

    def look_up_user(
        self, streams: Sequence[int], layers: str, names: Sequence[str], user: str
    ) -> Response:
        """Report whether an image has a user of this name."""
        return {"result": look_up_in_image(layers, names, user)}, []

    def _ended(self, descriptor: int) -> None:
        """Notify the node of a program that has exited."""
        pid = next(pid for pid, each in self._programs.items() if each == descriptor)
        self._events.unregister(descriptor)
        del self._programs[pid]
        os.close(descriptor)
        _, status = os.waitpid(pid, 0)
        if pid in self._pauses:
            self._pauses.remove(pid)
            return
        code = os.waitstatus_to_exitcode(status)
        send(self._node, {"exit": pid, "code": code if code >= 0 else 128 - code}, [])

    def _go_home(self) -> None:
        for kind, flag in SANDBOX_KINDS.items():
            calls.setns(self._home[kind], flag)

    def _report_living(self, *new: int) -> None:
        """Send the list of network namespaces, and the descriptors of the ``new`` ones."""
        inodes = [os.fstat(each.namespaces["net"]).st_ino for each in self.sandboxes.values()]
        send(self._living, {"inodes": inodes}, [*new])

    def serve(self, first_user: int) -> None:
        """Serve until the node is gone; for ``first_user`` see ``user_namespace.enter``."""
        hello = {"ready": True, "first_user": first_user}
        send(self._node, hello, [own_namespace("user")])
        self._events.register(self._node, select.POLLIN)
        while True:
            for descriptor, _ in self._events.poll():
                if descriptor != self._node.fileno():
                    self._ended(descriptor)
                elif not self._respond():
                    return

    def _respond(self) -> bool:
        """Answer one request; False if the node is gone."""
        try:
            data, streams, _, _ = socket.recv_fds(self._node, MAX_MESSAGE, MAX_DESCRIPTORS)
        except ConnectionResetError:  # the node went before it had read an answer
            return False
        if not data:
            return False
        request = json.loads(data)
        number, operation = request.pop("id"), request.pop("op")
        try:
            response, descriptors = self.operations[operation](streams, **request)
        except OSError as error:
            response, descriptors = failure(error), []
        except KeyError as error:
            response = {"errno": errno.ESRCH, "error": f"{operation}: {error} not found"}
            descriptors = []
        send(self._node, {"id": number, **response}, descriptors)
        for descriptor in (*descriptors, *streams):
            os.close(descriptor)
        return True


def _number_outside(descriptor: int) -> int:
    """Return the host's PID for a pidfd; the runner still sees the host's /proc."""
    with open(f"/proc/self/fdinfo/{descriptor}") as file:
        fields = dict(line.split(":", 1) for line in file)
    return int(fields["Pid"])


def failure(error: OSError) -> dict[str, Any]:
    """An error as a message."""
    where = f"{error.filename}: " if error.filename else ""
    return {"errno": error.errno or 0, "error": f"{where}{error.strerror or error}"}


def send(to: socket.socket, message: dict[str, Any], descriptors: list[int]) -> None:
    """Send a message; the receiver may already be gone."""
    with contextlib.suppress(BrokenPipeError, ConnectionResetError):
        socket.send_fds(to, [json.dumps(message).encode()], descriptors)


def main(descriptor: int) -> NoReturn:
    """Run as the node's child, which has the other end of the socket ``descriptor``.

    This process becomes the one outside.
    """
    for number in (signal.SIGINT, signal.SIGHUP, signal.SIGTERM):
        signal.signal(number, signal.SIG_IGN)  # it exits when the node does
    calls.prctl(calls.PR_SET_CHILD_SUBREAPER, 1)
    living_out, living_in = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    adopted_out, adopted_in = os.pipe()
    founder = os.fork()
    if founder == 0:
        living_out.close()
        _found(socket.socket(fileno=descriptor), living_in, adopted_out, adopted_in)
    living_in.close()
    for each in (descriptor, adopted_out):
        os.close(each)
    os.waitpid(founder, 0)
    os.close(adopted_in)
    _watch(living_out)
    with contextlib.suppress(ChildProcessError):
        os.wait()
    os._exit(0)


def _found(
    node: socket.socket, living: socket.socket, adopted_out: int, adopted_in: int
) -> NoReturn:
    """Make the namespaces.  Only a child can be process 1 of the new PID namespace."""
    try:
        _limit_processes()
        first_user = (enter_nested if container_root() else enter)(OWN_NAMESPACES)
        is_founder = os.fork() > 0
    except OSError as error:
        send(node, failure(error), [])
        os._exit(1)
    if is_founder:
        os._exit(0)
    status = 1
    try:
        os.close(adopted_in)
        # Wait until the outside process has adopted this one, so that its exit kills the runner.
        os.read(adopted_out, 1)
        calls.prctl(calls.PR_SET_PDEATHSIG, signal.SIGKILL)
        calls.mount("none", "/", flags=calls.MS_REC | calls.MS_SLAVE)
        # Containers cannot inspect the runner's forks then, whatever their capabilities are.
        calls.prctl(calls.PR_SET_DUMPABLE, 0)
        Runner(node, living).serve(first_user)
        status = 0
    except BaseException:
        sys.excepthook(*sys.exc_info())
    finally:
        os._exit(status)


def _limit_processes() -> None:
    """Limit the processes of the node's real programs; call it before creating the user namespace.

    The limit then applies to all processes in that namespace together.  The kernel compares it with
    everything that the user runs on the host, so the current number of tasks is added.
    """
    with open("/proc/loadavg") as file:
        running = int(file.read().split()[3].partition("/")[2])
    _, most = resource.getrlimit(resource.RLIMIT_NPROC)
    limit = running + MAX_PROCESSES
    if most == resource.RLIM_INFINITY or limit < most:
        resource.setrlimit(resource.RLIMIT_NPROC, (limit, limit))


def _watch(living: socket.socket) -> None:
    """Terminate programs whose network namespace is gone; return when the runner has exited.

    Each namespace stays open until its programs have exited.  Otherwise Linux would reuse its inode
    number for the next new namespace on the host, whose programs would be terminated too.
    """
    held: dict[int, int] = {}
    while True:
        data, descriptors, _, _ = socket.recv_fds(living, MAX_MESSAGE, 1)
        held |= {os.fstat(each).st_ino: each for each in descriptors}
        if data and select.select((living,), (), (), 0)[0]:
            continue  # a newer list is waiting
        if gone := held.keys() - (json.loads(data)["inodes"] if data else ()):
            end_programs(gone, time.monotonic, time.sleep)
        for inode in gone:
            os.close(held.pop(inode))
        if not data:
            return
