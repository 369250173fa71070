"""What a row of the table consists of, and what its job can use."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import itertools
import resource
import time
from functools import partial
from typing import TYPE_CHECKING, Final, Literal, NamedTuple

from tests.bench.launcher import descendants_cpu_s

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
    from pathlib import Path

    import aiohttp

    import podwire

# Only bounds a failure; in virtual time, it is the cluster's time.
WAIT_S: Final = 300
# The kinds that keep a cluster busy for as long as their objects exist.
ACTIVE_KINDS: Final = "deployments,statefulsets,jobs,services,ingresses,networkpolicies,pvc"
_NUMBERS: Final = itertools.count()


def unique(prefix: str) -> str:
    """Return a name that no earlier job has used."""
    return f"{prefix}-{next(_NUMBERS)}"


def _exited_cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


@dataclasses.dataclass
class Bench:
    """The surroundings of a job.  Its stage sets the fields that it has."""

    folder: Path
    cluster: podwire.Cluster = dataclasses.field(init=False)
    http: aiohttp.ClientSession = dataclasses.field(init=False)  # it reaches the stage's server
    host: str = ""  # the name and port of that server
    cpu_s: float = 0.0  # of all processes, in the last timed block
    commands_cpu_s: float = 0.0  # the part of the commands that have exited in it

    @contextlib.contextmanager
    def timed(self) -> Iterator[None]:
        """Measure the block."""
        # Reading the other processes' times is work of this one, so it stays outside.
        running_s, exited_s, own_s = descendants_cpu_s(), _exited_cpu_s(), time.process_time()
        yield
        own_s = time.process_time() - own_s
        self.commands_cpu_s = _exited_cpu_s() - exited_s
        self.cpu_s = own_s + self.commands_cpu_s + descendants_cpu_s() - running_s

    @contextlib.asynccontextmanager
    async def namespace(self) -> AsyncIterator[str]:
        """Create a namespace, and afterwards remove the objects that would burden other jobs."""
        name = unique("job")
        manifest = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}
        await self.cluster.apply(manifest)
        yield name
        # Deleting the namespace would take five seconds, as in Kubernetes.
        kubectl = partial(self.cluster.exec, "node-0", "kubectl", "-n", name, check=True)
        await kubectl("delete", ACTIVE_KINDS, "--all", "--wait=false")
        pods = partial(kubectl, "get", "pods", "-o", "name")
        await self.cluster.until(pods, lambda done: not done.stdout, timeout=WAIT_S)

    async def command(self, *argv: str | Path, stdin: str = "", code: int = 0) -> str:
        """Run a program of the host, check its exit code, and return its output."""
        pipe = asyncio.subprocess.PIPE
        process = await asyncio.create_subprocess_exec(
            *argv, stdin=pipe, stdout=pipe, stderr=pipe, cwd=self.folder
        )
        out, err = await process.communicate(stdin.encode())
        assert process.returncode == code, (argv, process.returncode, out[-2000:], err[-2000:])
        return out.decode(errors="replace")


type Job = Callable[[Bench, int], Awaitable[None]]


class Stage(NamedTuple):
    """What consecutive jobs share, such as a cluster."""

    name: str
    time: Literal["real", "virtual"]
    enter: Callable[[Bench], contextlib.AbstractAsyncContextManager[object]]


class Peer(NamedTuple):
    """Comparable work: another program's, or the same without the feature."""

    label: str
    job: Job | None = None  # by default, the feature's
    stage: Stage | None = None  # by default, the feature's
    only_commands: bool = False  # whether it is only the part of the job's own commands


class Feature(NamedTuple):
    """A row of the table."""

    name: str
    what: str  # ends with the unit of the size
    size: int
    job: Job
    stage: Stage
    peer: Peer
