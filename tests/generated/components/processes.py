"""The driver for components in separate terminals."""

from __future__ import annotations

import contextlib
import fcntl
import itertools
import os
import secrets
import select
import signal
import socket
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.cluster.spec.plan import claim_address, preferred_range
from podwire.cluster.state.contents import CLAIMED
from podwire.emulator.host.linux import calls
from tests.generated.components.driver import Driver, Instance, SequenceError
from tests.generated.components.sequences import Layout, State
from tests.support.harness import WARM_PODWIRE, Podwire
from tests.support.terminals import etcd_flags

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from tests.support.terminals import Process

# These only bound a failure.
EXIT_TIMEOUT_S: Final = 60.0
MAX_NAMES_TRIED: Final = 1000
# If the control plane forgot this file, pods would look for cluster DNS at another address.
CLUSTER_FILE: Final = "serviceCIDR: 10.96.0.0/16\n"


class _Terminal:
    """A component's process, which may execute itself again."""

    def __init__(self, process: Process) -> None:
        self._process = process
        self._pidfd = calls.pidfd_open(process.pid)

    def send_signal(self, number: int) -> None:
        self._process.send_signal(number)

    def has_exited(self, within_s: float = 0.0) -> bool:
        return bool(select.select([self._pidfd], [], [], within_s)[0])

    def instance(self) -> Instance:
        pid, state = self._process.pid, State.STOPPED
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if not self.has_exited():
                is_frozen = "State:\tT" in Path(f"/proc/{pid}/status").read_text()
                state = State.FROZEN if is_frozen else State.RUNNING
        return Instance(state, str(pid))

    def close(self) -> None:
        self._process.kill()
        self._process.wait(EXIT_TIMEOUT_S)
        os.close(self._pidfd)


class ProcessDriver(Driver):
    """The README's terminals: a cluster of three nodes, whose third never starts.

    To save the CPU time of imports, steps fork a warm process.  Remedies start a new interpreter.
    """

    layout = Layout(("node-0", "node-1"), ("extra-1", "extra-2", "extra-3"), can_disconnect=False)

    def __init__(self, network: str, directory: Path) -> None:
        super().__init__(network, directory)
        self._home = directory / "home"
        self._resources = contextlib.ExitStack()
        self._terminals: dict[str, _Terminal] = {}
        # The values of --underlay, for the nodes that have moved.
        self._hosts: dict[str, str] = {}
        self._unused_hosts = itertools.count(1)
        self._file = directory / "cluster.yaml"
        # The options that describe the cluster, for each component's next start.
        self._options = {name: ["--network", network] for name in self.layout.file_nodes}
        self._options["controlplane"] = [str(self._file), "--network", network]

    def boot(self, order: Sequence[str]) -> None:
        self._file.write_text(CLUSTER_FILE)
        self.cluster = self._reserve_name()
        self.etcd_url = f"http://127.{preferred_range(self.cluster)}.0.51:2379"
        self.env = {**Podwire(self._home, self.cluster).env, "PODWIRE_CLUSTER": self.cluster}
        for name in order:
            self.start(name)

    def _reserve_name(self) -> str:
        """Choose a name with a free loopback range, and hold the range as a component does.

        Otherwise, another cluster could take the range while all components are stopped.
        """
        claim = self._resources.enter_context(socket.socket(type=socket.SOCK_DGRAM))
        for _ in range(MAX_NAMES_TRIED):
            name = f"judge-{secrets.token_hex(3)}"
            with contextlib.suppress(OSError):
                claim.bind(claim_address(preferred_range(name)))
                break
        else:
            raise SequenceError("no loopback range is free; use fewer jobs")
        claim.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        (self._home / name).mkdir(mode=0o700, parents=True)
        lock = self._resources.enter_context((self._home / name / CLAIMED).open("w"))
        fcntl.flock(lock, fcntl.LOCK_SH)
        return name

    def close(self) -> None:
        self._resources.close()

    def python_command(self) -> list[str]:
        return [sys.executable]

    def instances(self) -> dict[str, Instance]:
        return {name: terminal.instance() for name, terminal in self._terminals.items()}

    def type_remedy(self, name: str, command: str) -> None:
        # Bash replaces itself with its last command, so signals reach the component.
        with self.log_of(name).open("ab") as log:
            shell = subprocess.Popen(
                ["bash", "-c", command],
                env=self.env,
                cwd=self.directory,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        terminal = self._track(shell)
        if self._terminals[name].has_exited():
            self._terminals[name] = terminal
        elif shell.wait(EXIT_TIMEOUT_S) != 0:
            raise SequenceError(f"the remedy exited with {shell.returncode}: {command}")

    def start(self, name: str) -> None:
        arguments = self._arguments(name)
        with self.log_of(name).open("a") as log, open(os.devnull, "rb") as no_input:
            print("$ podwire", *arguments, file=log, flush=True)
            streams = (no_input.fileno(), log.fileno(), log.fileno())
            self._terminals[name] = self._track(WARM_PODWIRE.start(arguments, self.env, *streams))

    def _track(self, process: Process) -> _Terminal:
        return self._resources.enter_context(contextlib.closing(_Terminal(process)))

    def _arguments(self, name: str) -> list[str]:
        if name == "etcd":
            return ["etcd", *etcd_flags(self.directory / "etcd data", self.etcd_url)]
        arguments = ["controlplane"] if name == "controlplane" else ["node", "--name", name]
        arguments += ["--etcd-endpoints", self.etcd_url]
        arguments += self._options.get(name, [])
        if name in self._hosts:
            arguments += ["--underlay", self._hosts[name]]
        return arguments

    def stop(self, name: str) -> None:
        self._terminate(signal.SIGINT, name)

    def kill(self, name: str) -> None:
        self._terminate(signal.SIGKILL, name)

    def _terminate(self, number: signal.Signals, *names: str) -> None:
        for name in names:
            self._terminals[name].send_signal(number)
        for name in names:
            if not self._terminals[name].has_exited(EXIT_TIMEOUT_S):
                raise SequenceError(f"{name} still runs {EXIT_TIMEOUT_S:g} s after {number.name}")

    def freeze(self, name: str) -> None:
        self._terminals[name].send_signal(signal.SIGSTOP)

    def resume(self, name: str) -> None:
        self._terminals[name].send_signal(signal.SIGCONT)

    def add(self, name: str) -> None:
        self.start(name)

    def remove(self, name: str) -> None:
        self.stop(name)
        del self._terminals[name]
        self._hosts.pop(name, None)

    def move(self, name: str) -> None:
        host = f"127.{preferred_range(self.cluster)}.200.{next(self._unused_hosts)}"
        self._restart_at({name: host})

    def exchange(self, first: str, second: str, verified_hosts: Mapping[str, str]) -> None:
        hosts = {**verified_hosts, **self._hosts}
        self._restart_at({first: hosts[second], second: hosts[first]})

    def _restart_at(self, hosts: dict[str, str]) -> None:
        # A killed node leaves the lease of its old address behind, so an exchange has both cases.
        first, *others = hosts
        self.kill(first)
        self._terminate(signal.SIGINT, *others)
        self._hosts.update(hosts)
        for name in hosts:
            self.start(name)

    def omit_options(self) -> None:
        self._restart_with([])

    def change_network(self, network: str) -> None:
        self.network = network
        self._restart_with(["--network", network])

    def _restart_with(self, options: list[str]) -> None:
        """Restart the components that have options; the other nodes must follow by themselves."""
        names = [name for name in self._options if name in self._terminals]
        self._terminate(signal.SIGINT, *names)
        self._options = {"controlplane": options}
        for name in names:
            self.start(name)

    def down_up(self, order: Sequence[str]) -> None:
        self._terminate(signal.SIGTERM, *order)
        for name in order:
            self.start(name)
