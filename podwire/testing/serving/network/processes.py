"""Rejects the child processes of served code, which are neither in its pod nor in virtual time.

A test can allow programs by name.  Only ``subprocess.Popen`` can start those, because the other
functions offer no way to replace their environment.
"""

from __future__ import annotations

import contextvars
import functools
import inspect
import os
import shlex
import subprocess
import sys
import traceback
from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, Final, NoReturn

from podwire.emulator.base.errors import UsageError
from podwire.testing.instances.instance import outside_pods
from podwire.testing.serving import child_environment
from podwire.testing.serving.network.errors import rejected

if TYPE_CHECKING:
    from podwire.testing.instances.instance import Instance
    from podwire.testing.patches.installer import Hook

EVENTS: Final = frozenset(
    {"subprocess.Popen", "os.system", "os.posix_spawn", "os.exec", "os.fork", "os.forkpty"}
)
# These modules run local tools such as ldconfig and uname, often while a library is imported.
LOCAL_TOOL_USERS: Final = frozenset({"ctypes.util", "platform", "uuid"})
# These start the processes of the ``Cluster`` object, which always acts as the test.
CLUSTER_MODULES: Final = frozenset(
    {
        "podwire.testing.backends.subcommands",
        "podwire.testing.backends.warm",
        "podwire.testing.node_captures",
        "podwire.testing.serving.host_programs",
    }
)
SHELL: Final = "/bin/sh"
ON_HOST: Final = "which would run on the host, outside the pod"
# How much of a command line an error shows.
MAX_WORDS: Final = 3

_POPEN: Final = inspect.signature(subprocess.Popen.__init__)
_IS_STARTING_ALLOWED: Final = contextvars.ContextVar("podwire_allowed_program", default=False)


def program_names(allow_programs: object) -> frozenset[str]:
    """Return the names in the argument ``allow_programs``; raise UsageError if it is invalid."""
    if isinstance(allow_programs, Iterable) and not isinstance(allow_programs, str):
        names = list(allow_programs)
        if all(isinstance(each, str | os.PathLike) and each for each in names):
            return frozenset(map(os.fsdecode, names))
    raise UsageError(
        f"allow_programs must be a list of names or paths, such as ['git'], got {allow_programs!r}"
    )


def command_of(options: Mapping[str, Any]) -> list[str]:
    """Return the program that these arguments of ``Popen`` start, followed by its arguments."""
    given = options["args"]
    is_single = isinstance(given, str | bytes | os.PathLike)
    words = [os.fsdecode(each) for each in ([given] if is_single else given)]
    if options.get("shell"):
        words = [SHELL, "-c", *words]
    return [os.fsdecode(options.get("executable") or words[0]), *words[1:]]


def is_allowed(program: str, allowed: frozenset[str]) -> bool:
    """Return whether a program's name or its path is listed."""
    return program in allowed or os.path.basename(program) in allowed


def check_event(instance: Instance, event: str) -> None:
    """Reject one of the ``EVENTS``, unless it starts an allowed program or a local tool."""
    if not (_IS_STARTING_ALLOWED.get() or _is_exempt()):
        alternative = "use threads"
        if instance.allowed_programs is not None:
            alternative += ", or the module subprocess with allow_programs="
        raise rejected(instance, f"a subprocess from {event}(), {ON_HOST}", alternative)


def reject_python_child(instance: Instance, *_args: Any, **_options: Any) -> NoReturn:
    """Reject a process that runs the program's own code, also one that the test has started."""
    raise rejected(instance, f"multiprocessing or a process pool, {ON_HOST}", "use threads")


def start_program(instance: Instance, original: Hook, /, *args: Any, **options: Any) -> None:
    """Initialize a ``Popen`` if its program is allowed, without the user's kubeconfig."""
    if _is_exempt():
        original(*args, **options)
        return
    call = _POPEN.bind(*args, **options)
    if isinstance(call.arguments["args"], Iterator):  # it can be read only once
        call.arguments["args"] = list(call.arguments["args"])
    _check_command(instance, command_of(call.arguments))
    call.arguments["env"] = child_environment.for_program(instance, call.arguments.get("env"))
    token = _IS_STARTING_ALLOWED.set(True)
    try:
        original(*call.args, **call.kwargs)
    finally:
        _IS_STARTING_ALLOWED.reset(token)
    _kill_with(instance, call.arguments["self"])


def start_from_loop(
    instance: Instance, original: Hook, protocol_factory: Any, *args: Any, **options: Any
) -> Any:
    """Check a program before the event loop does, which in virtual time has another error."""
    if args and not _is_exempt():
        _check_command(instance, command_of({**options, "args": args}))
    return original(protocol_factory, *args, **options)


def start_shell_from_loop(instance: Instance, original: Hook, /, *args: Any, **options: Any) -> Any:
    """Do the same for ``subprocess_shell``."""
    return start_from_loop(instance, original, *args, **{**options, "shell": True})


def _check_command(instance: Instance, command: list[str]) -> None:
    program = command[0]
    if not is_allowed(program, instance.allowed_programs or frozenset()):
        name = os.path.basename(program)
        what = f"the subprocess {shlex.join(command[:MAX_WORDS])!r}, {ON_HOST}"
        if instance.allowed_programs is None:
            raise rejected(instance, what, "use a Python client or asyncio.open_connection")
        raise rejected(instance, what, f"pass allow_programs=[{name!r}] if it needs no network")
    if path := child_environment.kubeconfig_in(command, child_environment.kubeconfigs()):
        raise rejected(instance, f"the kubeconfig {path} in the arguments of {program!r}", "")


def _kill_with(instance: Instance, child: subprocess.Popen[Any]) -> None:
    """Kill a child when its instance dies, like the other processes of a container."""
    for each in list(instance.sockets):
        if isinstance(each, subprocess.Popen) and each.returncode is not None:
            instance.sockets.pop(each, None)
    instance.sockets[child] = functools.partial(outside_pods().run, child.kill)


def _is_exempt() -> bool:
    modules = {each.f_globals.get("__name__") for each, _ in traceback.walk_stack(sys._getframe())}
    return not modules.isdisjoint(LOCAL_TOOL_USERS | CLUSTER_MODULES)
