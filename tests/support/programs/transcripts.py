"""Transcripts: commands with what they print, run on a node with pods in virtual time.

A transcript is a text file.  A line with a prompt is a command, followed by its output::

    node$ ip -br link
      lo               UNKNOWN        00:00:00:00:00:00 <LOOPBACK,UP,LOWER_UP>
    pod busybox$ ls /nosuch
    ! ls: /nosuch: No such file or directory
    ? 1

Standard output is indented, lines of standard error begin with ``!``, an exit status other than 0
with ``?``.  The prompt names the place (``node``, ``pod``, ``peer``) and what differs from a modern
node with GNU tools: ``busybox``, ``netshoot``, ``2017``.  ``image$`` has special commands:
``run [-e NAME=VALUE]… IMAGE ARGUMENTS`` starts a container of that image at 10.2.59.4 and shows
what the image provides, ``exec COMMAND`` runs a command in it, ``stop`` stops it and shows its log.

``python -m tests.support.programs.transcripts FILE…`` regenerates the output.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import random
import re
import shlex
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, cast

from podwire.agents.kubelet.container import Container, ContainerStartError
from podwire.agents.kubelet.core.environment import command_line
from podwire.agents.kubelet.core.spec import ContainerSpec
from podwire.agents.kubelet.sandbox import Sandbox
from podwire.emulator.base.clock import loop_clock
from podwire.emulator.base.eras import ERAS
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.role import RoleEnv
from podwire.emulator.net.addr import Prefix, parse_ip
from podwire.emulator.net.aio.stack import StackNetwork
from podwire.emulator.net.sim.loop import SimLoop
from podwire.emulator.net.stack.ip.fib import Route
from podwire.emulator.net.stack.kernel import Kernel
from podwire.emulator.userland.images.table import default_registry
from podwire.emulator.userland.shell.commands.table import image_commands, node_commands
from podwire.emulator.userland.shell.context import Buffer, ShellContext
from podwire.emulator.userland.shell.disk_files import DiskFiles
from podwire.emulator.userland.shell.files import MemoryFiles
from podwire.emulator.userland.shell.proc_sys import ProcSys
from podwire.emulator.userland.shell.run import run_command
from tests.support.net.kernel_timers import KernelTimers

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.userland.workloads.image import PulledImage

EPOCH_S: Final = 1_525_874_322.0
# Seconds of virtual time one command may take.
LIMIT_S: Final = 10_000.0
PODS: Final = {"pod": 2, "peer": 3, "image": 4}
_PROMPT: Final = re.compile(r"(node|pod|peer|image)((?: [a-z0-9]+)*)\$ (.*)")
# aiohttp's Server header, and the Date header from the host's clock.
_OF_TODAY: Final = re.compile(r"(?m)^(  |! < )(Date: (?!Wed, 09 May 2018)|Server: Python/).*$")


def answer_all(transcript: str) -> str:
    """Return the transcript with the current output."""
    loop = SimLoop()
    with contextlib.closing(loop), tempfile.TemporaryDirectory() as root:
        asyncio.set_event_loop(loop)
        try:
            return loop.run_until_complete(_World(Path(root)).replay(transcript))
        finally:
            asyncio.set_event_loop(None)


def commands(transcript: str) -> Iterator[str]:
    """Yield comments, blank lines and prompts, omitting the output."""
    for line in transcript.splitlines():
        if not line.startswith(("  ", "! ", "? ", "!")):
            yield line


def _shown(result: tuple[int, str, str]) -> str:
    status, out, err = result
    lines = [*_lines(out, "  "), *_lines(err, "! ")]
    if status:
        lines.append(f"? {status}\n")
    return _OF_TODAY.sub(r"\1\2…", "".join(lines))


def _lines(text: str, prefix: str) -> Iterator[str]:
    text = re.sub(r"[\0-\x08\x0b-\x1f\x7f]", lambda each: f"\\x{ord(each[0]):02x}", text)
    for line in re.findall(r"[^\n]*\n|[^\n]+$", text):
        yield f"{prefix}{line}" if line.endswith("\n") else f"{prefix}{line} (no-eol)\n"


class _World:
    """A kernel with a bridge and pods behind it, as flannel's node has them."""

    def __init__(self, root: Path) -> None:
        self._loop = loop = asyncio.get_event_loop()
        self._clock = loop_clock(loop, EPOCH_S)
        self._kernel = kernel = Kernel("w1", clock=loop.time, rng=random.Random(3))
        KernelTimers(kernel)
        ns = kernel.root
        ns.link_add("eth0", "dummy", mac=b"\x02\0\0\0\0\x01")
        ns.link_set("eth0", up=True)
        ns.addr_add("eth0", parse_ip("172.17.4.201"), 24, broadcast=parse_ip("172.17.4.255"))
        ns.route_replace(Route(Prefix(0, 0), dev="eth0", gateway=parse_ip("172.17.4.1")))
        ns.link_add("cni0", "bridge", mac=b"\x02\0\0\0\0\x02")
        ns.link_set("cni0", up=True)
        ns.addr_add("cni0", parse_ip("10.2.59.1"), 24, broadcast=parse_ip("10.2.59.255"))
        self._networks = {"node": StackNetwork(ns, loop)}
        self._spaces = {"node": ns}
        for name, host in PODS.items():
            self._spaces[name] = pod = self._add_pod(name, host)
            hosts = {name: [f"10.2.59.{host}"], "web.example": ["10.2.59.4"]}
            self._networks[name] = StackNetwork(pod, loop, hosts=hosts)
        proc = ProcSys(ns)
        (root / "tmp").mkdir()
        (root / "etc").mkdir()
        self._files: dict[str, Any] = {"node": DiskFiles(root, generated=proc, on_write=proc.write)}
        for name in ("pod", "peer"):
            self._files[name] = MemoryFiles(
                self._clock.time,
                files={"/etc/hostname": (f"{name}\n".encode(), EPOCH_S)},
                generated={"/proc/1/cmdline": lambda: b"sleep\0infinity\0"},
                directories=("/tmp", "/root"),
            )
        self._container: tuple[Container, asyncio.Task[int], _Log] | None = None

    def _add_pod(self, name: str, host: int) -> NetNs:
        pod = self._kernel.netns_add(name)
        pod.link_set("lo", up=True)
        pod.link_add(
            "eth0", "veth", mac=b"\x0a\0\0\0\0" + bytes([host]),
            peer=f"veth{host}", peer_ns=self._kernel.root,
        )  # fmt: skip
        root = self._kernel.root
        root.link_set(f"veth{host}", master="cni0", up=True, mac=b"\x0e\0\0\0\0" + bytes([host]))
        pod.link_set("eth0", up=True)
        pod.addr_add("eth0", parse_ip(f"10.2.59.{host}"), 24, broadcast=parse_ip("10.2.59.255"))
        pod.route_replace(Route(Prefix(0, 0), dev="eth0", gateway=parse_ip("10.2.59.1")))
        return pod

    async def replay(self, transcript: str) -> str:
        text = ""
        for line in commands(transcript):
            text += line + "\n"
            prompt = _PROMPT.fullmatch(line)
            if prompt is None:
                continue
            place, manners, command = prompt[1], prompt[2].split(), prompt[3]
            async with asyncio.timeout(LIMIT_S):
                if place == "image":
                    text += await self._image(command)
                else:
                    text += _shown(await self._shell(place, manners, command))
        if self._container is not None:
            await self._image("stop")
        return text

    async def _shell(self, place: str, manners: list[str], command: str) -> tuple[int, str, str]:
        out, err = Buffer(), Buffer()
        busybox = "busybox" in manners
        image = ("gnu", "netshoot") if "netshoot" in manners else ("gnu",)
        context = ShellContext(
            commands=node_commands() if place == "node" else image_commands(image),
            kernel=self._kernel,
            ns=self._spaces[place],
            network=self._networks[place],
            files=self._files[place],
            hostname="w1" if place == "node" else place,
            env={"HOME": "/root"},
            stdout=out,
            stderr=err,
            clock=self._clock,
            rng=random.Random(1),
            style="busybox" if busybox else "gnu",
            tools=ERAS["2017" if "2017" in manners else "modern"].tools,
        )
        return await run_command(context, ["sh", "-c", command]), out.text, err.text

    async def _image(self, command: str) -> str:
        verb, *words = shlex.split(command)
        if verb == "run":
            if self._container is not None:
                await self._image("stop")
            return await self._start(words)
        assert self._container is not None, f"{command}: no container runs"
        container, task, log = self._container
        if verb == "exec":
            out, err = Buffer(), Buffer()
            status = 126
            if container.can_execute(words[0]):
                status = await container.execute(
                    words, stdin=None, stdout=out, stderr=err, interrupt=asyncio.Event()
                )
            return _shown((status, out.text, err.text))
        assert verb == "stop", f"{command}: run, exec or stop"
        container.stop.set()
        self._container = None
        try:
            async with asyncio.timeout(2):
                status = await task
        except TimeoutError:
            status = 137
        return _shown((status, log.out.text, log.err.text))

    async def _start(self, words: list[str]) -> str:
        given: dict[str, str] = {}
        while words[0] == "-e":
            name, _, value = words[1].partition("=")
            given[name] = value
            words = words[2:]
        try:
            pulled = default_registry().resolve(words[0])
        except PodwireError as error:
            return f"! {error}\n"
        spec = ContainerSpec.parse({"name": "c", "image": words[0], "args": words[1:]})
        image, env = pulled.image, {**pulled.image.env, **given}
        argv = command_line(spec, image.entrypoint, image.cmd, env)
        log = _Log()
        container = Container(
            spec=spec,
            container_id="0" * 64,
            image=image,
            argv=argv,
            env=env,
            files=MemoryFiles(
                self._clock.time,
                files=image.files,
                generated={"/proc/1/cmdline": "\0".join((*argv, "")).encode},
                directories=(
                    *("/bin", "/tmp", "/usr/bin", image.working_dir),
                    *(path for path, each in image.permissions.items() if each.is_dir),
                ),
            ),
            sandbox=Sandbox(
                "0" * 64, "image", self._spaces["image"], self._networks["image"], "web-0",
                ("10.2.59.4",),
            ),
            log=cast("Any", log),
            kernel=self._kernel,
            role=RoleEnv(self._clock, random.Random(1)),
            tools=ERAS["modern"].tools,
        )  # fmt: skip
        said = _described(pulled, argv)
        try:
            container.program()
        except ContainerStartError as error:
            return f"{said}! {error}\n"
        task = self._loop.create_task(container.run(), name="container")
        self._container = container, task, log
        # A program's first actions take no virtual time.
        await asyncio.sleep(0.01)
        return said


def _described(pulled: PulledImage, argv: tuple[str, ...]) -> str:
    image = pulled.image
    lines = [
        f"image {pulled.reference}",
        f"id {pulled.repo_digest}",
        f"size {image.size_bytes}",
        f"argv {shlex.join(argv)}",
        f"directory {image.working_dir}",
        *(f"env {name}={value}" for name, value in image.env.items()),
        *(
            f"file {path} {len(data)} {mtime:.0f} {hashlib.sha256(data).hexdigest()[:12]}"
            for path, (data, mtime) in image.files.items()
        ),
    ]
    return "".join(f"  {line}\n" for line in lines)


class _Log:
    """A container's log as far as a container uses it."""

    def __init__(self) -> None:
        self.out, self.err = Buffer(), Buffer()

    def sink(self, stream: str) -> Buffer:
        return self.out if stream == "stdout" else self.err

    def close(self) -> None:
        """Nothing is kept open."""


if __name__ == "__main__":
    for name in sys.argv[1:]:
        path = Path(name)
        path.write_text(answer_all(path.read_text()))
