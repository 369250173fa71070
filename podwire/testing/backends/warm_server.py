"""The process of ``warm.py``, which imports Podwire and forks itself for each command.

Like the zygote of a cluster it must not have threads, event loops or open connections.
"""

from __future__ import annotations

import contextlib
import datetime
import gc
import importlib
import os
import socket
import ssl
import sys
import tempfile
from pathlib import Path
from typing import Final, NoReturn

import msgpack

from podwire import features
from podwire.cluster.component_table import have_ready
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.state.home import home
from podwire.cluster.supervisor.caller import expect_message, respond
from podwire.cluster.supervisor.child_exits import ChildExits
from podwire.cluster.supervisor.zygote import hide_objects
from podwire.emulator.base.cpython.code_layout import intern_strings, move_code_together
from podwire.emulator.base.cpython.immortal import make_all_immortal
from podwire.emulator.base.cpython.memory import use_large_pages
from podwire.emulator.base.cpython.profile_file import ProfileFile
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.imports import import_aiohttp
from podwire.emulator.base.tls.buffers import warm_up_handshakes

# The owner's exit closes its socket, unless one of its forks has a copy; polling covers that case.
OWNER_POLL_S: Final = 0.5
# Plugins of a new cluster's Corefile.
DNS_PLUGINS: Final = ("cache", "forward", "kubernetes", "loadbalance")
# The command line, which is no part of this package: it is run as by ``python -m podwire``.
PROGRAM: Final = "podwire.command"
# In addition to the code of the control plane and of nodes.
MODULES: Final = (
    PROGRAM,
    "podwire.cli.lifecycle.down",
    "podwire.cli.main",
    "podwire.cli.lifecycle.up",
    "podwire.cluster.state.authority",
    "podwire.cluster.components.etcd",
    "podwire.cluster.state.kubeconfig",
    "podwire.cluster.supervisor.daemon",
    "podwire.cluster.launch",
    "podwire.cluster.components.cluster_record",
    "podwire.cluster.components.first_objects",
    "podwire.cluster.state.loopback_ranges",
    "podwire.map.feeds",
    "yaml",
    # The journals, to which most tests write.
    "podwire.agents.apiserver.journal.stored",
    "podwire.emulator.userland.shell.changes.watches",
    # Cluster DNS, which every cluster has, and what signs tokens.
    "jwt",
    "podwire.emulator.userland.dns.queries",
    "podwire.emulator.userland.images.coredns",
    *(f"podwire.emulator.userland.dns.core.plugins.{name}" for name in DNS_PLUGINS),
)


class _Server:
    def __init__(self, requests: socket.socket, owner: int) -> None:
        self._requests = requests
        self._owner = owner
        self._exits = ChildExits()
        # The pid of a running command → where its exit is reported.
        self._commands: dict[int, int] = {}

    def serve(self) -> None:
        """Run commands until the owner, which is the parent process, exits."""
        while os.getppid() == self._owner:
            has_request = self._exits.wait(self._requests, timeout_s=OWNER_POLL_S)
            for pid, status in self._exits.reap():
                answers = self._commands.pop(pid)
                respond(answers, os.waitstatus_to_exitcode(status))
                os.close(answers)
            if has_request:
                marker, descriptors, _, _ = socket.recv_fds(self._requests, 1, 4)
                if not marker:
                    return
                self._start(*descriptors)

    def _start(self, request: int, answers: int, out: int, err: int) -> None:
        pid = os.fork()
        if pid == 0:
            # The cluster would keep them open.
            self._exits.close()
            for descriptor in (self._requests.fileno(), *self._commands.values()):
                os.close(descriptor)
            expect_message(answers)
            _run(request, out, err)
        for descriptor in (request, out, err):
            os.close(descriptor)
        self._commands[pid] = answers
        respond(answers, pid)


def _run(request: int, out: int, err: int) -> NoReturn:
    code = 1
    try:
        os.dup2(out, 1)
        os.dup2(err, 2)
        os.close(out)
        os.close(err)
        with open(request, "rb") as file:
            argv, folder, environment = msgpack.unpack(file)
        os.chdir(folder)
        os.environ.clear()
        os.environ.update(environment)
        code = importlib.import_module(PROGRAM).main(argv)
        sys.stdout.flush()
        sys.stderr.flush()
    except SystemExit as end:
        code = end.code if isinstance(end.code, int) else 1
    except BaseException:
        sys.excepthook(*sys.exc_info())
    finally:
        os._exit(code)


def _import_all() -> None:
    """Do what every cluster's start would do again, for the default network."""
    network = load_spec("").network
    profile = ProfileFile(network.name).profile
    intern_strings(profile)
    import_aiohttp()
    for module in MODULES:
        importlib.import_module(module)
    from podwire.agents.apiserver.definitions import shapes
    from podwire.agents.apiserver.rbac.core.defaults import default_objects
    from podwire.cluster.components import control_plane_process, preload

    control_plane_process.import_code()
    features.load("controllers")
    network.control_plane()
    preload.share_code(network)
    shapes()  # of all kinds: each control plane would read them
    default_objects()
    _prepare_credentials()
    move_code_together(profile)
    make_all_immortal()
    have_ready(network.name)


def _prepare_credentials() -> None:
    """Create the credentials that clusters share, and warm OpenSSL up with a first handshake."""
    from podwire.cluster.state.credentials import Basis, Credentials
    from podwire.cluster.state.issuance import share_basis

    now = datetime.datetime.now(datetime.UTC)
    with tempfile.TemporaryDirectory(prefix="podwire-") as folder:
        made = Credentials.make(
            Path(folder),
            cluster="none",
            server="https://localhost",
            api_names=["localhost"],
            kubelet_hosts=[],
            now=now,
        )
        client = ssl.create_default_context(cafile=str(made.ca))
        warm_up_handshakes(client, made.apiserver.cert, made.apiserver.key, "localhost")
        with contextlib.suppress(UsageError):  # the first cluster reports an invalid home
            share_basis(Basis.of(Path(folder), home(), now))


def main() -> None:
    """Serve requests; the arguments are the request socket's descriptor and the owner's pid."""
    os.setpgrp()  # Ctrl-C in the terminal is for its owner
    requests = socket.socket(fileno=int(sys.argv[1]))
    os.set_inheritable(requests.fileno(), False)
    gc.disable()  # imports make no garbage
    _import_all()
    hide_objects()
    use_large_pages()
    gc.enable()
    _Server(requests, int(sys.argv[2])).serve()


if __name__ == "__main__":
    main()
