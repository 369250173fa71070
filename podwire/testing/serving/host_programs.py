"""Runs host programs in pods, for ``Cluster.run``."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import shutil
from typing import TYPE_CHECKING, Any, Final

from podwire.cluster.client.program_coverage import DATA_FILE, current_data_file
from podwire.cluster.client.program_pods import CLIENT_VARIABLES, service_for
from podwire.cluster.state.home import home
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.installation import IMPORT_ROOT, python_command
from podwire.emulator.kube.client.resource import PODS
from podwire.testing.watches import until

if TYPE_CHECKING:
    from asyncio.subprocess import Process
    from collections.abc import AsyncGenerator, Mapping, Sequence
    from pathlib import Path

    from podwire.cluster.client.program_pods import Pod
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork

# Between SIGTERM and SIGKILL, when the test has left the program.
GRACE_S: Final = 5.0
POLL_S: Final = 0.05
MAX_PORT: Final = 65535
# The keeper gets Podwire's location as an argument, because the program would inherit PYTHONPATH.
KEEPER: Final = (
    "-c",
    "import sys; sys.path.insert(0, sys.argv.pop(1)); "
    "from podwire.cluster.client.program_keeper import main; sys.exit(main())",
    IMPORT_ROOT,
)


def check_command(argv: Sequence[str], options: Mapping[str, Any]) -> None:
    """Raise UsageError unless ``argv`` is a command that exists."""
    if isinstance(argv, str | bytes) or not hasattr(argv, "__getitem__") or not argv:
        raise UsageError(f"run: expected a list such as ['sleep', '60'], got {argv!r}")
    for argument in argv:
        try:
            os.fspath(argument)
        except TypeError:
            raise UsageError(
                f"run: {argument!r} in {argv!r} is not a string or a path; convert it with str()"
            ) from None
    word = os.fsdecode(argv[0])
    path = os.path.join(options.get("cwd") or "", word) if "/" in word else word
    search = os.pathsep.join(os.get_exec_path(options.get("env")))
    if shutil.which(path, path=search) is None:
        raise UsageError(f"run: {word!r} was not found, or is not executable")


def check_joinable(pod: Pod) -> None:
    """Raise UsageError if a pod's node cannot run a program of this host; it blocks."""
    from podwire.cluster.client.pod_namespace import join_pod

    try:
        found = join_pod(pod.cluster, pod.name, pod.namespace)
    except PodwireError as error:
        raise UsageError(
            f"run: the node of pod/{pod.name} cannot run a program of this host, so use serve() or "
            f"another node=: {error}"
        ) from None
    if found is not None:
        connection, joined = found
        connection.close()
        os.close(joined.user_namespace)
        os.close(joined.network)


def service_ports(port: int | None, ports: Sequence[int]) -> list[int]:
    """Return the ports of a program's Service; raises UsageError."""
    if not isinstance(ports, list | tuple | range):
        raise UsageError(f"run: ports must be a list such as [2379, 2380], got {ports!r}")
    numbers = [*(() if port is None else (port,)), *ports]
    for each in numbers:
        if isinstance(each, bool) or not isinstance(each, int) or not 0 < each <= MAX_PORT:
            hint = "; pass several as ports=" if isinstance(each, list | tuple) else ""
            raise UsageError(f"run: a port must be between 1 and {MAX_PORT}, got {each!r}{hint}")
    return [*dict.fromkeys(numbers)]


def new_service(name: str, namespace: str, ports: Sequence[int]) -> Object:
    """Return a program's Service.  With several ports, peers reach it before it is ready."""
    service = service_for(name, namespace, ports[0])
    if len(ports) > 1:
        named = [{"name": f"tcp-{each}", "port": each, "targetPort": each} for each in ports]
        service["spec"] |= {"ports": named, "publishNotReadyAddresses": True}
    return service


def may_delay_readiness(service: Object) -> bool:
    """Whether a pod can stay unready until it listens, without hiding it from its peers."""
    spec = service["spec"]
    has_one_way = len(spec.get("ports") or ()) == 1 and spec.get("clusterIP") != "None"
    return has_one_way or bool(spec.get("publishNotReadyAddresses"))


@contextlib.asynccontextmanager
async def kept(
    pod: Pod, argv: Sequence[str], run_log: Path, /, *, restarts: bool, **options: Any
) -> AsyncGenerator[Process]:
    """Start the keeper of a pod's program; it has the program's streams, signals and exit code.

    It appends a line to ``run_log`` for each start and each end of the program.
    ``options`` are those of ``asyncio.create_subprocess_exec``.
    """
    given = os.environ if options.get("env") is None else options["env"]
    options["env"] = {
        name: value
        for name, value in given.items()
        if name not in CLIENT_VARIABLES or value != os.environ.get(name)
    }
    if pod.rule and (data_file := current_data_file()):  # the keeper makes its directory writable
        options["env"].setdefault(DATA_FILE, data_file)
    words = (os.fspath(home()), json.dumps(pod), json.dumps(restarts), str(run_log), *argv)
    process = await asyncio.create_subprocess_exec(*python_command(*KEEPER, *words), **options)
    try:
        yield process
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.terminate()
        # Its remaining output is not lost, and does not block its exit.
        ended = asyncio.ensure_future(process.wait())
        if not (await asyncio.wait({ended}, timeout=GRACE_S))[0]:
            process.kill()
            await ended


async def until_addressed(client: RestClient, pod: Pod) -> None:
    """Return when a pod has its network."""

    def has_address(found: dict[str, Object]) -> bool:
        return any(each["status"].get("podIP") for each in found.values())

    await until(client, PODS, pod.namespace, has_address, name=pod.name)


async def until_ready(client: RestClient, pod: Pod, process: Process) -> None:
    """Return when a pod is Ready or its program has run; PodwireError if it could not start."""

    def is_ready(found: dict[str, Object]) -> bool:
        return any(state["ready"] for state in _states(found))

    def has_run(found: dict[str, Object]) -> bool:
        return any("terminated" in state["state"] for state in _states(found))

    ready = asyncio.ensure_future(until(client, PODS, pod.namespace, is_ready, name=pod.name))
    ended = asyncio.ensure_future(until_exit(process))
    try:
        await asyncio.wait((ready, ended), return_when=asyncio.FIRST_COMPLETED)
        if ready.done():
            ready.result()
            return
    finally:
        ready.cancel()
        ended.cancel()
        await asyncio.wait((ready, ended))
    try:
        async with asyncio.timeout(GRACE_S):
            await until(client, PODS, pod.namespace, has_run, name=pod.name)
    except TimeoutError:
        raise PodwireError(
            f"the program of pod/{pod.name} could not be started (exit code "
            f"{process.returncode}); see its standard error, or run 'podwire doctor'"
        ) from None


def _states(pods: dict[str, Object]) -> list[Object]:
    return [each for pod in pods.values() for each in pod["status"].get("containerStatuses") or ()]


async def until_exit(process: Process) -> int:
    """Return the exit code; ``Process.wait`` would also wait until the pipes are read."""
    while process.returncode is None:  # noqa: ASYNC110
        await asyncio.sleep(POLL_S)
    return process.returncode


async def until_listening(process: Process, network: AsyncioNetwork, port: int) -> None:
    """Return when something listens at a port of the pod; PodwireError if the program exits."""
    while process.returncode is None:
        try:
            _, writer = await network.open_connection("127.0.0.1", port)
        except OSError, PodwireError:  # a pod that has completed has no network
            await asyncio.sleep(POLL_S)
            continue
        writer.close()
        return
    raise PodwireError(
        f"the program exited with code {process.returncode} before it listened on port {port}"
    )
