"""Hosts for clusters on many machines: namespaces on a bridge that nothing else can reach.

Each host has its own network, mounts, host name, processes, monotonic clock and home directory::

    with Hosts() as hosts:
        a, b = hosts.add("a"), hosts.add("b", mtu=1450, nat=True)
        a.podwire("up", "--detach", "--nodes", "2", "--listen", a.ip)
        b.env["PODWIRE_TOKEN"] = a.podwire("machines", "token").out.strip()
        b.podwire("machines", "join", a.ip, "--nodes", "2", "--detach")

All hosts exit with the process that created them, even if it is killed.

By hand, ``python -m tests.support.machines a b:mtu=1450 c:nat -- bash script.sh`` runs a command
that can use ``on HOST COMMAND...`` and the addresses in ``$IP_a``, ``$IP_b`` and so on.
"""

from __future__ import annotations

import functools
import json
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Self

import pytest

from tests.support.harness import COMMAND_TIMEOUT_S, WARM_PODWIRE, Done, Podwire
from tests.support.resident_podwire import ResidentPodwire, can_share_process

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.support.warm_podwire import Running

# The bridge's subnet.  Its first address is the router of the hosts behind NAT.
SUBNET: Final = "192.168.77"
BEHIND_NAT: Final = "192.168.78"
FIRST_HOST: Final = 11
# Each boot's monotonic clock is this much further ahead of the real one.
CLOCK_STEP_S: Final = 100_000
ISOLATE: Final = ("unshare", "--net", "--mount", "--uts", "--pid", "--time", "--fork")
# A host's init.  It prints its process ID as seen from outside, mounts the host's own /proc, disk
# and /dev/shm, and reaps orphans until its standard input is closed.
INIT: Final = """
read -r pid _ </proc/self/stat
mount -t proc proc /proc; mount -t tmpfs tmpfs /dev/shm; mount --bind "$2" "$3"
echo "$1" >/proc/sys/kernel/hostname; ip link set lo up
echo "$pid"; cat >/dev/null
"""
NAT_RULES: Final = f"""
table ip router {{
  chain translate {{
    type nat hook postrouting priority 100
    ip saddr {BEHIND_NAT}.0/24 ip daddr {SUBNET}.0/24 masquerade
  }}
  chain guard {{
    type filter hook forward priority 0
    ip daddr {BEHIND_NAT}.0/24 ct state new drop
  }}
}}
"""


@functools.cache
def why_unavailable() -> str | None:
    """The reason why this user cannot create hosts here, if there is one."""
    for program in ("unshare", "nsenter", "ip", "nft"):
        if shutil.which(program) is None:
            return f"{program} is not installed"
    probe = [*ISOLATE, "--mount-proc", "ip", "link", "add", "br0", "type", "bridge"]
    done = subprocess.run(probe, capture_output=True, text=True, check=False)
    return f"cannot create namespaces: {done.stderr.strip()}" if done.returncode else None


def _configure(pid: int, *argv: str, script: str) -> None:
    """Pass a script to a program in the network namespace of a process."""
    subprocess.run(["nsenter", f"-t{pid}", "--net", *argv], input=script, text=True, check=True)


def _ip(pid: int, *commands: str) -> None:
    _configure(pid, "ip", "-batch", "-", script="\n".join(commands) + "\n")


class Host(Podwire):
    """A machine.  ``run``, ``podwire``, ``kubectl``, ``node`` and ``status`` run commands on it.

    ``home`` is the same path on all hosts; ``disk`` is where the test finds this host's files.
    The cluster has the default name.
    """

    def __init__(self, hosts: Hosts, hostname: str, number: int, *, mtu: int, nat: bool) -> None:
        super().__init__(hosts.directory / "home", "podwire")
        self.env.pop("KUBECONFIG", None)
        self.hostname = hostname
        self.ip = f"{BEHIND_NAT if nat else SUBNET}.{number}"
        self.disk = hosts.directory / "disks" / hostname
        self._hosts = hosts
        self._number = number
        self._mtu = mtu
        self._bridge = "inside" if nat else "outside"
        self._init: subprocess.Popen[str] | None = None
        self._pid = 0
        self._port = ""

    def boot(self, *, keep_disk: bool = True) -> None:
        """Start the host, with no programs running, at its usual address."""
        assert self._init is None, f"{self.hostname} is running"
        if not keep_disk:
            shutil.rmtree(self.disk)
        self.disk.mkdir(mode=0o700, parents=True, exist_ok=True)
        boot = self._hosts.count_boot()
        init = ["bash", "-ec", INIT, "init", self.hostname, str(self.disk), str(self.home)]
        self._init, self._pid = _hold([*ISOLATE, f"--monotonic={boot * CLOCK_STEP_S}", *init])
        self._resident = ResidentPodwire(WARM_PODWIRE, beside=self._pid)
        self._port = f"port{boot}"
        # The address stays the same, so that the neighbors' ARP entries stay valid.
        mac = f"02:00:00:00:00:{self._number:02x}"
        _ip(
            self._hosts.pid,
            f"link add {self._port} mtu {self._mtu} type veth"
            f" peer name eth0 address {mac} mtu {self._mtu} netns {self._pid}",
        )
        self.plug()
        _ip(
            self._pid,
            f"address add {self.ip}/24 dev eth0",
            "link set eth0 up",
            f"route add default via {self.ip.rpartition('.')[0]}.1",
        )

    def kill(self) -> None:
        """Cut the power: all processes die, and other hosts are not notified."""
        if self._init is not None:
            _ip(self._hosts.pid, f"link delete {self._port}")
            self._resident.close()
            self._init.communicate()
            self._init = None

    def unplug(self) -> None:
        """Silently drop all traffic to and from the host."""
        _ip(self._hosts.pid, f"link set {self._port} nomaster")

    def plug(self) -> None:
        """Undo ``unplug``."""
        _ip(self._hosts.pid, f"link set {self._port} master {self._bridge} up")

    def command(self, argv: Sequence[str]) -> list[str]:
        """The command line that runs ``argv`` on this host."""
        assert self._init is not None, f"{self.hostname} is not running"
        namespaces = ["--net", "--mount", "--uts", "--pid", "--time"]
        return ["nsenter", f"-t{self._pid}", *namespaces, f"--wd={Path.cwd()}", *argv]

    def run(
        self,
        argv: list[str],
        *,
        check: bool = True,
        stdin: str | None = None,
        timeout_s: float = COMMAND_TIMEOUT_S,
    ) -> Done:
        return super().run(self.command(argv), check=check, stdin=stdin, timeout_s=timeout_s)

    def spawn(self, argv: Sequence[str], **options: Any) -> subprocess.Popen[str]:
        """Start a command in the background; it exits with the host at the latest."""
        return subprocess.Popen(self.command(argv), env=self.env, text=True, **options)

    def start(self, words: Sequence[str], log: Path) -> Running:
        """Start a subcommand in the background, as the only child of the returned process."""
        with log.open("wb") as output, open(os.devnull, "rb") as nothing:
            streams = nothing.fileno(), output.fileno(), output.fileno()
            return WARM_PODWIRE.start(words, self.env, *streams, beside=self._pid)

    def podwire(self, verb: str, *argv: str, check: bool = True, stdin: str | None = None) -> Done:
        """Run a subcommand.  ``up`` starts no cluster DNS unless ``dns`` is set."""
        without = ["--no-dns"] if verb == "up" and not self.dns else []
        return self.subcommand(verb, *without, *argv, check=check, stdin=stdin)

    def subcommand(self, *words: str, check: bool = True, stdin: str | None = None) -> Done:
        is_benchmark = "PYTEST_CURRENT_TEST" not in os.environ
        imports_others = self.env.get("PYTHONPATH") != os.environ.get("PYTHONPATH")
        if is_benchmark or imports_others:
            return self.run([sys.executable, "-m", "podwire", *words], check=check, stdin=stdin)
        assert self._init is not None, f"{self.hostname} is not running"
        if can_share_process(words, stdin):
            ended = self._resident.run(words, self.env, stdin, COMMAND_TIMEOUT_S)
        else:
            ended = WARM_PODWIRE.run(words, self.env, stdin, COMMAND_TIMEOUT_S, beside=self._pid)
        return self._checked(Done(["podwire", *words], *ended), check=check)

    def kubectl(self, *argv: str, check: bool = True, stdin: str | None = None) -> Done:
        if "KUBECONFIG" not in self.env:
            self.env["KUBECONFIG"] = self.podwire("kubeconfig").out.strip()
        return super().kubectl(*argv, check=check, stdin=stdin)

    def local_path(self, path: str) -> str:
        return path.replace(str(self.home), str(self.disk), 1)

    def get(self, *argv: str) -> Any:
        return json.loads(self.kubectl("get", *argv, "-o", "json").out)


def _hold(argv: list[str]) -> tuple[subprocess.Popen[str], int]:
    """Start a process that prints its ID when ready, and exits when its stdin closes."""
    process = subprocess.Popen(
        argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True
    )
    assert process.stdout is not None
    line = process.stdout.readline()
    assert line, f"{argv[0]} exited with {process.wait()}"
    return process, int(line)


class Hosts:
    """A network of hosts.  Creating it skips the test if the user lacks the privileges."""

    def __init__(self) -> None:
        if reason := why_unavailable():
            pytest.skip(reason)
        # A short name: the paths of Unix sockets are limited to 107 bytes.
        self.directory = Path(tempfile.mkdtemp(prefix="pw-"))
        (self.directory / "home").mkdir()
        self.by_name: dict[str, Host] = {}
        self._boots = 0
        script = "echo 1 >/proc/sys/net/ipv4/ip_forward; echo $$; exec cat"
        self._switch, self.pid = _hold(["unshare", "--net", "sh", "-ec", script])
        for bridge, subnet in (("outside", SUBNET), ("inside", BEHIND_NAT)):
            _ip(
                self.pid,
                f"link add {bridge} address 02:00:00:00:00:01 up type bridge",
                f"address add {subnet}.1/24 dev {bridge}",
            )
        self._has_nat = False

    def add(self, hostname: str, *, mtu: int = 1500, nat: bool = False) -> Host:
        """Boot a new host.  With ``nat``, it can open connections but cannot accept any."""
        if nat and not self._has_nat:
            _configure(self.pid, "nft", "-f", "-", script=NAT_RULES)
            self._has_nat = True
        assert hostname not in self.by_name, f"{hostname} exists"
        host = Host(self, hostname, FIRST_HOST + len(self.by_name), mtu=mtu, nat=nat)
        self.by_name[hostname] = host
        host.boot()
        return host

    def count_boot(self) -> int:
        self._boots += 1
        return self._boots

    def close(self) -> None:
        """Stop all hosts and delete their disks."""
        for host in self.by_name.values():
            host.kill()
        self._switch.communicate()
        shutil.rmtree(self.directory)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def main(argv: list[str]) -> int:
    """Run the command after ``--`` with the hosts before it."""
    if "--" not in argv[:-1] or why_unavailable():
        print(why_unavailable() or __doc__, file=sys.stderr)
        return 2
    split = argv.index("--")
    with Hosts() as hosts:
        env = {**os.environ, "PATH": f"{hosts.directory}:{os.environ['PATH']}"}
        script = ["#!/bin/sh", "host=$1; shift; case $host in"]
        for word in argv[:split]:
            name, *options = word.split(":")
            settings = dict(option.partition("=")[::2] for option in options)
            host = hosts.add(name, mtu=int(settings.pop("mtu", 1500)), nat="nat" in settings)
            assert settings.keys() <= {"nat"}, f"unknown option in {word}"
            own = [f"{key}={host.env[key]}" for key in ("PODWIRE_HOME", "HOME", "XDG_CACHE_HOME")]
            script.append(f'{name}) exec {shlex.join(host.command(["env", *own]))} "$@";;')
            env[f"IP_{name}"] = host.ip
        script.append('*) echo "no host $host" >&2; exit 2;; esac\n')
        (hosts.directory / "on").write_text("\n".join(script))
        (hosts.directory / "on").chmod(0o755)
        return subprocess.run(argv[split + 1 :], env=env, check=False).returncode


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
