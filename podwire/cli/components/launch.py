"""Finds out how this process was started: from a shell, or as the main process of a container."""

from __future__ import annotations

import contextlib
import os
import re
import socket
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.cli.components.etcd_access import PASSWORD_VARIABLE
from podwire.cli.components.host_identity import name_in_dns
from podwire.cluster.state.start_records import Container, Terminal
from podwire.emulator.base.commands import CLUSTER_VARIABLE
from podwire.emulator.base.installation import podwire_command

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

# The variables that a component needs again.  Any other one could hold a secret.
VARIABLES: Final = (
    "PODWIRE_HOME",
    CLUSTER_VARIABLE,
    "PODWIRE_SHOW",
    "PODWIRE_UNDERLAY",
    "PODWIRE_CPYTHON_TUNING",
    "PODWIRE_PROTOCOL_CPU_SECONDS",
    "PYTHONPATH",
)
# Set by ``podwire demo --tmux`` in the panes of components, to the socket of its tmux server.
PANE_VARIABLE: Final = "_PODWIRE_DEMO_PANE"
# The file that each engine creates in its containers.
_ENGINES: Final = {"/run/.containerenv": "podman", "/.dockerenv": "docker"}
_DOCKER_DNS: Final = "127.0.0.11"
# The engine mounts /etc/hostname from a directory that is named by the container's ID.
_ID_IN_MOUNTS: Final = re.compile(r"/([0-9a-f]{12})[0-9a-f]{52}/\S*hostname /etc/hostname ")
# An argument such as <(...) or /dev/stdin can be read only once.
_PIPE: Final = re.compile(r"(^|=)(/dev/stdin|/dev/fd/\d+|/proc/self/fd/\d+)$")


def own_launch(arguments: Sequence[str]) -> Terminal | Container:
    """Return the start of this process, which has these arguments of ``podwire``."""
    if container := own_container(arguments[0]):
        return container
    try:
        directory = os.getcwd()
    except OSError:  # it was removed, so no argument is relative to it
        directory = "/"
    program = podwire_command() if sys.flags.safe_path else [sys.executable, "-m", "podwire"]
    if os.path.basename(sys.argv[0]) == "podwire" and os.path.isfile(sys.argv[0]):
        program = [os.path.abspath(sys.argv[0])]
    return in_terminal(program, arguments, directory, os.environ)


def in_terminal(
    program: Sequence[str], arguments: Sequence[str], directory: str, environ: Mapping[str, str]
) -> Terminal:
    """Return what is needed to repeat a command, except its password."""
    names, has_user = [*VARIABLES], False
    if arguments[0] == "etcd":
        from podwire.etcd.server import flags

        for flag in ("config-file", *flags.names()):
            names.append(f"ETCD_{flag.upper().replace('-', '_')}")
    else:
        has_user = has_option(arguments, "--user")
        arguments = _without_password(arguments)
    return Terminal(
        command=[] if any(map(_PIPE.search, arguments)) else [*program, *arguments],
        directory=directory,
        variables={name: environ[name] for name in names if name in environ},
        password_variable=PASSWORD_VARIABLE if has_user else "",
        demo="running" if PANE_VARIABLE in environ else "",
        tmux_socket=environ.get(PANE_VARIABLE, ""),
    )


def has_option(arguments: Sequence[str], option: str) -> bool:
    """Return whether the arguments have a long option, which may be abbreviated."""
    flags = (word.partition("=")[0] for word in arguments)
    return any(len(flag) > len("--") and option.startswith(flag) for flag in flags)


def _without_password(arguments: Sequence[str]) -> list[str]:
    kept = []
    words = iter(arguments)
    for word in words:
        is_user = has_option([word], "--user")
        if is_user or has_option([word], "--password"):
            value = word.partition("=")[2] if "=" in word else next(words)
            if is_user:
                kept.append(f"--user={value.partition(':')[0]}")
        else:
            kept.append(word)
    return kept


def own_container(subcommand: str) -> Container | None:
    """Return the container that exists to run this process; a shell in a container is none."""
    engine = next((name for path, name in _ENGINES.items() if os.path.exists(path)), None)
    # Podman omits its file in a read-only container.
    if os.environ.get("container") == "podman":  # noqa: SIM112
        engine = "podman"
    # The parent of a process of "docker exec" is outside the container.
    if engine is None or 1 not in (os.getpid(), os.getppid(), os.getsid(0)):
        return None
    if f"podwire {subcommand}" not in _read("/proc/1/cmdline").replace("\0", " "):
        return None
    found = _ID_IN_MOUNTS.search(_read("/proc/self/mountinfo"))
    found = found or re.fullmatch(r"([0-9a-f]{12})", socket.gethostname())
    return Container(
        engine,
        id=found[1] if found else "",
        project=os.environ.get("PODWIRE_COMPOSE_PROJECT", ""),
        service=os.environ.get("PODWIRE_COMPOSE_SERVICE", ""),
    )


def names_at(address: str) -> tuple[str, str]:
    """Return the names of the container with an address, and of its network; "" if unknown."""
    if _DOCKER_DNS in _read("/etc/resolv.conf").split():
        # If a name contains a dot, the two cannot be separated.
        match name_in_dns(address).split("."):
            case [container, network]:
                return container, network
    return "", ""


def _read(path: str) -> str:
    with contextlib.suppress(OSError):
        return Path(path).read_text(errors="replace")
    return ""
