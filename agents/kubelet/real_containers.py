"""Containers with real images, whose programs are host processes.

The kubelet manages them like built-in containers.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import functools
import os
import posixpath
import signal
import stat
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.kubelet.container import (
    FROZEN,
    Container,
    ContainerCreateError,
    Containers,
    ContainerStartError,
)
from podwire.agents.kubelet.core.environment import ContainerConfigError
from podwire.agents.kubelet.core.messages import MAX_MESSAGE_BYTES
from podwire.agents.kubelet.core.mounts import in_mount_order, nested_mount_points
from podwire.agents.kubelet.core.real_pods import (
    OUT_OF_MEMORY,
    capabilities_of,
    check_not_root,
    cpu_limit,
    groups_of,
    has_strict_groups,
    host_directory,
    memory_limit,
    runs_as_root,
    signal_number,
    user_name_of,
    user_of,
    why_no_spec,
    why_no_user,
    why_not_started,
)
from podwire.agents.kubelet.core.sysctls import sysctls_of
from podwire.agents.kubelet.core.texts import EXEC_FAILED
from podwire.agents.kubelet.core.volumes import size_limit
from podwire.agents.kubelet.empty_dirs import EmptyDir
from podwire.agents.kubelet.program_streams import Streams
from podwire.agents.kubelet.volume_directories import directory_of, let_all_write
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.waits import shielded
from podwire.emulator.host.linux.cgroups import CpuCgroups, delegated_group
from podwire.emulator.host.linux.core.binds import Bind
from podwire.emulator.host.linux.core.remedies import explain
from podwire.emulator.host.linux.core.users import Lookup
from podwire.emulator.host.linux.leftovers import kill_all_in, set_stopped
from podwire.emulator.host.linux.root_ids import container_root, give_to, obstacle
from podwire.emulator.host.linux.runner_client import NoNamespacesError, RunnerError
from podwire.emulator.host.linux.trials import read_machine
from podwire.emulator.host.linux.usage import need_more_than, used_by
from podwire.emulator.host.linux.user_namespace import remove_all
from podwire.emulator.host.oci.store import ImageStore
from podwire.emulator.userland.images.table import image_modules
from podwire.emulator.userland.shell.kept_files import KeptFiles
from podwire.emulator.userland.workloads.image import DEFAULT_ENV
from podwire.emulator.userland.workloads.stored_images import (
    KindRegistry,
    RealImage,
    RegistryWithStore,
)

if TYPE_CHECKING:
    import logging
    from collections.abc import Awaitable, Callable, Sequence
    from pathlib import Path

    from podwire.agents.kubelet.api.exec_stream import Window
    from podwire.agents.kubelet.config import KubeletConfig
    from podwire.agents.kubelet.core.spec import ContainerSpec, PodSpec
    from podwire.agents.kubelet.pod_content import Prepared
    from podwire.agents.kubelet.sandbox import Sandbox
    from podwire.emulator.host.linux.host_namespaces import HostNamespaces, Started
    from podwire.emulator.userland.program_io import ByteSink
    from podwire.emulator.userland.workloads.image import Image
    from podwire.emulator.userland.workloads.registry import ImageRegistry

# Written by the node for every container, whatever the image has.
NODE_FILES: Final = ("/etc/hosts", "/etc/hostname", "/etc/resolv.conf")
# What an emulated debugging container sees of its target; Linux shows it to real ones by itself.
TARGET_ROOT: Final = "/proc/1/root"
# Where the files of containers are on a node.
DIRECTORY: Final = "var/lib/containers"
# How long to wait for the output of a command that has exited: its background processes may keep
# the pipes open.
LAST_OUTPUT_S: Final = 1.0
# The interval at which a container with a memory limit is measured, which takes a millisecond.
MEASURE_S: Final = 0.5
# Processes can fork while they are killed, so the kill is repeated: this often, at this interval.
KILLS: Final = 1000
KILL_S: Final = 0.01
# runc's exit codes for a command that cannot be executed, and for one that is not there.
NOT_EXECUTABLE, NOT_FOUND = 126, 127
ONE_USER: Final = (
    "the image was loaded with a single user ID: its programs cannot switch users, and may fail "
    "or hang if they try; run 'podwire doctor' to see how the host can grant more IDs, then load "
    "the image again"
)
USERS_GONE: Final = (
    "the image's files belong to subordinate users that the host no longer grants (/etc/subuid, "
    "newuidmap): remove the image with 'podwire images rm' and load it again"
)
OWNED_BY_ROOT: Final = (
    "the image's files belong to the host's root, but containers run as an unprivileged user: "
    "remove the image with 'podwire images rm' and load it again"
)


def real_containers(config: KubeletConfig, log: logging.Logger) -> tuple[ImageRegistry, Containers]:
    """Return the image source and container factory with which a kubelet runs real images."""
    assert config.image_store is not None
    assert config.host_namespaces is not None
    store = ImageStore(config.image_store, names=config.image_names)
    folder = config.state_dir / DIRECTORY
    made = RealContainers(store, config.host_namespaces, folder, config.host_paths, log)
    if config.image_names is not None:
        return KindRegistry(image_modules(), store), made
    return RegistryWithStore(image_modules(), store, uses_registries=config.pulls_images), made


class RealContainers(Containers):
    """Makes built-in and real containers."""

    def __init__(
        self,
        store: ImageStore,
        host_namespaces: Callable[[], HostNamespaces],
        folder: Path,
        host_paths: tuple[str, ...],
        log: logging.Logger,
    ) -> None:
        """``folder`` gets the containers' own files; for ``host_paths`` see ``KubeletConfig``."""
        self.host_paths = host_paths
        self.store = store
        self.host_namespaces = host_namespaces
        self.folder = folder
        self._log = log
        # In a cluster started by root, the host's ID that gets the containers' files; else 0.
        self.owner = container_root()
        remove_all(os.fspath(folder))  # of a node that was killed

    def remove(self, path: Path) -> None:
        """Remove files in a thread, as a program may have left so many that the node would hang."""
        removing = asyncio.get_running_loop().run_in_executor(None, remove_all, os.fspath(path))
        removing.add_done_callback(functools.partial(self._removed, path))

    def _removed(self, path: Path, removing: asyncio.Future[None]) -> None:
        if not removing.cancelled() and (error := removing.exception()) is not None:
            self._log.warning("%s remains on disk until the node restarts: %s", path, error)

    @functools.cached_property
    def groups(self) -> CpuCgroups | None:
        """The cgroups for containers with a CPU limit, or None if none is delegated."""
        delegated = delegated_group()
        if delegated is None:
            self._log.warning(
                "CPU limits are not enforced for real containers; run 'podwire doctor' to see how "
                "to enable them"
            )
            return None
        return CpuCgroups(delegated, os.fspath(self.folder))

    def check(self, pod: PodSpec, spec: ContainerSpec, image: Image) -> None:
        if isinstance(image, RealImage):
            check_not_root(pod, spec, image.user)
            capabilities_of(spec)

    async def check_creation(
        self,
        spec: ContainerSpec,
        image: Image,
        prepared: Prepared,
        sandbox: Sandbox,
        container_id: str,
    ) -> None:
        if not isinstance(image, RealImage):
            return
        if not prepared.argv:
            raise ContainerCreateError(why_no_spec(container_id, "no command specified"))
        try:
            for path, volume, _, _ in prepared.files.mounts():
                if volume.host_path and not path.startswith(TARGET_ROOT):
                    host_directory(volume.host_path, self.host_paths)
        except ContainerConfigError as error:
            raise ContainerCreateError(str(error)) from None
        if name := user_name_of(spec, image.user):
            lookup = await self._look_up_user(name, image, sandbox)
            if message := why_no_user(container_id, lookup):
                raise ContainerCreateError(message)

    async def _look_up_user(self, name: str, image: RealImage, sandbox: Sandbox) -> Lookup:
        """Look for a user in the image's own files, which no mount of the pod hides."""
        folder = os.fspath(self.store.layers_of(image.first_user))
        names = [self.store.layer(each, image.first_user).name for each in image.layers]
        try:
            host_namespaces = self.host_namespaces()
            await host_namespaces.get(sandbox.ns, sandbox.hostname)
            return await host_namespaces.look_up_user(folder, names, name)
        except PodwireError, OSError:
            return Lookup.UNREADABLE  # the start fails too, and explains what the host lacks

    def make(self, pod: PodSpec, **fields: Any) -> Container:
        if isinstance(fields["image"], RealImage):
            shares = bool(pod.obj["spec"].get("shareProcessNamespace"))
            if names := ", ".join(sysctls_of(pod)):
                fields["warn"](f"sysctls are not emulated for real programs: {names}")
            mounted = {mount["name"] for mount in fields["spec"].mounts}
            limited = {volume["name"] for volume in pod.volumes if size_limit(volume)}
            if names := ", ".join(sorted(mounted & limited)):
                fields["warn"](f"emptyDir.sizeLimit is not emulated for real programs: {names}")
            if (name := fields["image"].stop_signal) and signal_number(name) is None:
                fields["warn"](
                    f"the image's STOPSIGNAL {name!r} is invalid, so containerd could not stop the "
                    "container; here it gets no signal before SIGKILL: correct the image"
                )
            if warning := self.host_namespaces().warning_for(fields["sandbox"].ns):
                fields["warn"](warning)
            return RealContainer(self, shares_processes=shares, **fields)
        return super().make(pod, **fields)


class RealContainer(Container):
    """One run of a container whose image is real."""

    has_terminals = True

    def __init__(self, node: RealContainers, *, shares_processes: bool, **fields: Any) -> None:
        super().__init__(**fields)
        assert isinstance(self.image, RealImage)
        self._image = self.image
        self._node = node
        self._folder = node.folder / self.container_id[:24]
        self._rights: dict[str, Any] = {
            "user": user_of(self.spec, self._image.user),
            "groups": groups_of(self.spec),
            "is_strict": has_strict_groups(self.spec),
            "capabilities": capabilities_of(self.spec),
            "has_users": self._image.first_user > 0,
        }
        if self._image.first_user == 0 and runs_as_root(self._rights["user"]):
            self.notice = ONE_USER
        self._environment = {**DEFAULT_ENV, **self.env}
        # Descriptors that keep the image's layers from being removed.
        self._held: list[int] = []
        self._message = b""
        self._program: Started | None = None
        self._streams: Streams | None = None
        # The host PIDs of the program and of the running exec commands.
        self._processes: dict[int, None] = {}
        self.shares_processes = shares_processes
        # The field ``processes`` of the runner's request; see ``runner.py``.
        self._pid_namespace: str | int = "shared" if shares_processes else "own"
        # The inode of the mount namespace, which identifies the processes; 0 unless they run.
        self._mounts = 0
        # A descriptor of that namespace, if processes can outlive the first one.  Linux reuses the
        # inode number of a freed namespace, so it would come to select unrelated processes.
        self._held_mounts: int | None = None
        self._group: Path | None = None

    def join(self, target: Container) -> None:
        """Use the target's PID namespace, unless it is built-in and so has no host processes."""
        if isinstance(target, RealContainer) and target._program is not None:
            self._pid_namespace = target._program.pid

    async def start(self) -> None:
        """Start its program."""
        word = self.argv[0]
        try:
            await self._start()
        except NoNamespacesError as error:
            self._clean_up()
            reason = explain(read_machine(), error.errno, str(error))
            raise ContainerStartError(why_not_started(word, 0, reason)) from None
        except (PodwireError, OSError) as error:
            self._clean_up()
            number = error.errno if isinstance(error, RunnerError | OSError) else 0
            raise ContainerStartError(why_not_started(word, number or 0, str(error))) from None
        except asyncio.CancelledError:
            self._clean_up()
            raise

    async def _start(self) -> None:
        if os.getuid() == 0 and not self._node.owner:
            raise PodwireError(f"real images cannot run as an unprivileged user: {obstacle()}")
        if self._node.owner and not self._image.first_user:
            raise PodwireError(OWNED_BY_ROOT)
        if not posixpath.isabs(self._directory):
            raise PodwireError(f"Cwd must be an absolute path, got {self._directory!r}")
        image = self._image
        layers = [self._node.store.layer(each, image.first_user) for each in image.layers]
        self._held = self._node.store.hold(layers)
        for name in ("upper", "work", "root", "files"):
            (self._folder / name).mkdir(parents=True)
        root = {
            "layers": os.fspath(self._node.store.layers_of(image.first_user)),
            "names": [each.name for each in layers],
            "state": os.fspath(self._folder),
            "binds": in_mount_order((*self._pod_volumes(), *self._node_files()), image.volumes),
            "read_only": self.spec.read_only_root,
            "working_dir": self._directory,
        }
        give_to(self._node.owner, os.fspath(self._folder))
        sandbox = self.sandbox
        host_namespaces = self._node.host_namespaces()
        await host_namespaces.get(sandbox.ns, sandbox.hostname)
        if image.first_user not in (0, host_namespaces.first_user):
            raise PodwireError(USERS_GONE)
        if (cpus := cpu_limit(self.spec)) and self._node.groups is not None:
            self._group = self._node.groups.make(self.container_id[:24], cpus)
        self._streams = Streams(with_input=self.stdin is not None, tty=self.spec.tty)
        where = {"sandbox": sandbox.ns.name, "processes": self._pid_namespace, "image": root}
        with self._streams.given() as given:
            self._give_pipes(given)
            self._program = await host_namespaces.start(
                "run", given, **where, **self._words(self.argv)
            )
        self._streams.started(self._program.terminal)
        self._processes[self._program.process] = None
        with contextlib.suppress(OSError):  # it has exited
            path = f"/proc/{self._program.process}/ns/mnt"
            if self._pid_namespace != "own":
                self._held_mounts = os.open(path, os.O_RDONLY)
            self._mounts = os.stat(self._held_mounts or path).st_ino

    def _give_pipes(self, streams: Sequence[int]) -> None:
        """Let the container reopen its standard streams, as ``/dev/stdout`` does."""
        for each in streams:
            if self._node.owner and stat.S_ISFIFO(os.fstat(each).st_mode):
                os.fchown(each, self._node.owner, self._node.owner)

    def _words(self, argv: Sequence[str], *, tty: bool | None = None) -> dict[str, Any]:
        """Return the parameters, such as arguments and variables, that start a program here."""
        tty = self.spec.tty if tty is None else tty
        return {
            "argv": [*argv],
            "env": {"TERM": "xterm", **self._environment} if tty else self._environment,
            "cwd": self._directory,
            "rights": self._rights,
            "group": os.fspath(self._group or ""),
            "tty": tty,
        }

    def _node_files(self) -> list[Bind]:
        """Write the files that the node gives every container, and return their mounts."""
        found = []
        for number, name in enumerate(NODE_FILES):
            file = self._folder / "files" / str(number)
            file.write_bytes(self.files.read(name))
            found.append(Bind(os.fspath(file), "", name, False))
        if self.spec.message_path:
            self._message_file.touch()
            self._message_file.chmod(0o666)  # its program may be any user
            found.append(Bind(os.fspath(self._message_file), "", self.spec.message_path, False))
        return found

    def _pod_volumes(self) -> list[Bind]:
        """Prepare the directories of the pod's volumes, and return their mounts."""
        found = []
        mounts = self.files.mounts()
        pod = self.sandbox.sandbox_id[:24]
        group = self.spec.security.get("fsGroup") if self._image.first_user else None
        for path, volume, sub_path, read_only in mounts:
            if path.startswith(TARGET_ROOT):
                continue
            if volume.host_path:
                source, below = host_directory(volume.host_path, self._node.host_paths)
                below = posixpath.join(below, sub_path.strip("/"))
                found.append(Bind(source, below, path, read_only))
                continue
            if isinstance(volume, KeptFiles):
                if isinstance(volume, EmptyDir):
                    volume.prepare_for_real_programs()
                folder = volume.folder
                let_all_write(folder)
                give_to(self._node.owner, os.fspath(folder))
            else:
                new = self._node.folder / f"{pod}-{id(volume):x}"
                folder = directory_of(volume, new, self._node.remove, self._node.owner)
            if volume.is_from_api and sub_path == "/":
                # The kubelet creates them, because the runtime cannot write to such a volume.
                for name in nested_mount_points(path, (each[0] for each in mounts)):
                    with contextlib.suppress(FileExistsError):  # one of the volume's files
                        (folder / name).mkdir(parents=True)
            # As in Kubernetes, content from the API server is read-only.
            is_fixed = read_only or volume.is_from_api
            owner = -1 if group is None else group
            found.append(Bind(os.fspath(folder), sub_path, path, is_fixed, owner))
        return found

    async def _run(self) -> int:
        assert self._program is not None, "start() comes first"
        assert self._streams is not None
        program, streams = self._program, self._streams
        self.processes.handle_first = self._send
        stopping = asyncio.create_task(self._stop_on_request(), name="container.stop")
        limiting = asyncio.create_task(self._limit_memory(), name="container.memory")
        copying = asyncio.create_task(
            streams.copy(self.stdin, self.stdout, self.stderr), name="container.streams"
        )
        try:
            code = await shielded(program.ended)
            await self._end_the_rest()
            await copying
            return code
        except asyncio.CancelledError:
            self._kill(program.pid, signal.SIGKILL)
            await asyncio.wait((program.ended,))
            await self._end_the_rest()
            raise
        finally:
            limiting.cancel()
            stopping.cancel()
            copying.cancel()
            await asyncio.wait({copying})
            self._close()
            self._read_message()
            self._clean_up()

    @property
    def _message_file(self) -> Path:
        return self._folder / "files" / "message"

    def message(self) -> bytes:
        """Return the termination message that the container wrote."""
        return self._message

    def _read_message(self) -> None:
        with contextlib.suppress(OSError), self._message_file.open("rb") as file:
            file.seek(max(0, os.fstat(file.fileno()).st_size - MAX_MESSAGE_BYTES))
            self._message = file.read(MAX_MESSAGE_BYTES)

    async def _end_the_rest(self) -> None:
        """Kill its other processes; those of its own PID namespace have exited with the first."""
        self._mounts = 0
        if (held := self._held_mounts) is None:
            return
        for _ in range(KILLS):
            if not kill_all_in(os.fstat(held).st_ino):
                break
            await asyncio.sleep(KILL_S)
        self._held_mounts = None
        # This unmounts the container's files, which can wait for the disk.
        await shielded(asyncio.get_running_loop().run_in_executor(None, os.close, held))

    def _clean_up(self) -> None:
        """Release the image's layers and the streams, and remove the cgroup and the files."""
        for descriptor in self._held:
            os.close(descriptor)
        self._held = []
        if self._streams is not None:
            self._streams.close()
        if self._group is not None:
            CpuCgroups.remove(self._group)
        self._node.remove(self._folder)

    def used(self, share: int) -> tuple[float, int]:
        """CPU seconds and memory of its processes."""
        return used_by(self._processes)

    async def _limit_memory(self) -> None:
        """Kill the container when it exceeds its memory limit, as the kernel does in a cgroup."""
        limit = memory_limit(self.spec)
        while limit:
            await asyncio.sleep(MEASURE_S)
            if need_more_than(limit, self._processes):
                assert self._program is not None
                self.end_reason = OUT_OF_MEMORY
                self._kill(self._program.pid, signal.SIGKILL)
                return

    def show_in(self, window: Window) -> None:
        """Give the program's real terminal the size of a client's window."""
        if self._streams is not None:
            window.follow(self._streams.resize)

    async def _stop_on_request(self) -> None:
        await self.stop.wait()
        self._send(self._image.stop_signal or "TERM")

    def set_frozen(self, is_frozen: bool) -> None:
        """Suspend or resume the container's host processes."""
        if is_frozen != self.is_frozen and self._mounts:
            set_stopped(self._mounts, is_stopped=is_frozen)
        self.is_frozen = is_frozen

    def _send(self, name: str) -> bool:
        """Send a signal to its program, by name or number."""
        assert self._program is not None
        if (number := signal_number(name)) is not None:
            self._kill(self._program.pid, number)
        return True

    def _kill(self, pid: int, number: int) -> None:
        with contextlib.suppress(RunnerError):  # it has exited, with all its processes
            self._node.host_namespaces().kill(pid, number)

    def can_execute(self, word: str) -> bool:
        """Return True: a missing command is detected only when it is started."""
        return True

    async def execute(
        self,
        argv: Sequence[str],
        *,
        stdin: asyncio.StreamReader | None,
        stdout: ByteSink,
        stderr: ByteSink,
        interrupt: asyncio.Event,
        tty: bool = False,
        send_prompt: Callable[[str], Awaitable[None]] | None = None,
        window: Window | None = None,
    ) -> int:
        """Run a command in the container, as exec does; returns its exit code."""
        assert self._program is not None
        if self.is_frozen:
            stderr.write(FROZEN)
            return 1
        host_namespaces = self._node.host_namespaces()
        streams = Streams(with_input=stdin is not None, tty=tty)
        try:
            with streams.given() as given:
                self._give_pipes(given)
                words = self._words(argv, tty=tty)
                program = await host_namespaces.start("exec", given, pid=self._program.pid, **words)
        except RunnerError as error:
            streams.close()
            stderr.write(f"{EXEC_FAILED}{error}\n".encode())
            return NOT_FOUND if error.errno == errno.ENOENT else NOT_EXECUTABLE
        except BaseException:
            streams.close()
            raise
        streams.started(program.terminal)
        self._processes[program.process] = None
        if window is not None:
            window.follow(streams.resize)
        copying = asyncio.create_task(streams.copy(stdin, stdout, stderr), name="exec.streams")
        try:
            code = await shielded(program.ended)
            await asyncio.wait({copying}, timeout=LAST_OUTPUT_S)
            return code
        finally:
            self._processes.pop(program.process, None)
            if not program.ended.done():
                self._kill(program.pid, signal.SIGKILL)
            copying.cancel()
            await asyncio.wait({copying})
            streams.close()
