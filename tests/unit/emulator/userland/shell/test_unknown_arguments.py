"""No command ignores an argument: an unknown option or surplus argument anywhere is an error."""

from __future__ import annotations

import asyncio
import contextlib
import random
import re
import shlex
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast

import pytest

from podwire.agents.bird.ctl.client import client_command
from podwire.agents.calico.node.command import calicoctl_command
from podwire.agents.calico.node.system_pod import probe_commands
from podwire.agents.cni.hostlocal_command import host_local_command
from podwire.agents.gossip.node.command import SERF
from podwire.agents.kubelet.node_commands import container_commands
from podwire.agents.node.units.commands import unit_commands
from podwire.agents.node_base.unit import Unit
from podwire.agents.weave.node.command import weave_command
from podwire.emulator.base.clock import real_clock
from podwire.emulator.base.eras import ERAS
from podwire.emulator.net.sim.loop import SimLoop
from podwire.emulator.userland.images.table import default_registry
from podwire.emulator.userland.shell.commands.dns.old_nslookup import NSLOOKUP
from podwire.emulator.userland.shell.commands.jq import engine
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import VERBS, WITHOUT_OPERANDS
from podwire.emulator.userland.shell.commands.table import COMMANDS, Commands
from podwire.emulator.userland.shell.context import Buffer
from podwire.emulator.userland.shell.run import run_command
from tests.support.net.kernel_timers import KernelTimers
from tests.support.networks.calico_memory import MemoryDatastore
from tests.support.programs.image_pods import ImagePods, in_virtual_time
from tests.support.programs.shells import memory, place

if TYPE_CHECKING:
    from podwire.emulator.userland.workloads.image import Image

UNKNOWN_OPTIONS = ("--no-such-option", "-%")
SURPLUS = "no-such-word"
REGISTRY = default_registry()
IMAGES = [
    REGISTRY.resolve(f"{image.names[0]}:{(*image.tags, 'latest')[0]}").image
    for image in REGISTRY.builtin()
]
# The commands that are not in the table: those of nodes, pod networks and single images.
OTHER_COMMANDS = {
    **unit_commands({"kubelet": Unit("kubelet", float)}, None),
    **{
        name: command
        for era in ERAS.values()
        for name, command in container_commands(None, era.kubelet).items()
    },
    **{name: command for image in IMAGES for name, command in image.commands.items()},
    "birdc": client_command(Path("unused")),
    "calicoctl": calicoctl_command(
        MemoryDatastore(), real_clock(), random.Random(1), Path("unused")
    ),
    **probe_commands(cast("Any", None), cast("Any", None), bool),
    "host-local": host_local_command(Path("unused")),
    "serf": SERF,
    "weave": weave_command(cast("Any", None)),
    "old-nslookup": NSLOOKUP,
}
# Scripts that pass all words to another command.
WRAPPERS = {"entrypoint.sh", "docker-entrypoint.sh"}
# Commands for which every word is data.
ANY_WORD = {"echo", "false", "printf", "true", "yes"}
# Valid arguments of each command, by default none.  Quotes keep an option and its value together.
# Words after "|" are data, or belong to another command.
LINES = {
    "modprobe": "vxlan",
    "[": "a = a ]", "test": "a = a", "expr": "1 + 1", "seq": "1 1 2", "sleep": "1",
    "ab": "'-n 1' 127.0.0.1/", "curl": "-s 127.0.0.1", "wget": "-q 127.0.0.1",
    "httping": "'-c 1' 127.0.0.1", "nc": "-z 127.0.0.1 80", "ncat": "-z 127.0.0.1 80",
    "telnet": "127.0.0.1 80", "ssh": "| 127.0.0.1 true", "vagrant": "ssh a",
    "dig": "+short web", "host": "web 127.0.0.1", "nslookup": "web 127.0.0.1",
    "getent": "hosts 127.0.0.1", "etcdctl": "member list", "kubectl": "version --client",
    "apk": "add curl", "apt": "install curl", "apt-get": "install curl", "dnf": "install curl",
    "microdnf": "install curl", "yum": "install curl",
    "sh": "| -c true", "ash": "| -c true", "bash": "| -c true", "su": "'-c true' root",
    "busybox": "| true", "command": "| true", "env": "| true", "nohup": "| true", "sudo": "| true",
    "timeout": "| 1 true", "watch": "| true", "xargs": "| true", "which": "ls",
    "awk": "1 a", "gawk": "1 a", "mawk": "1 a", "sed": "p a", "tr": "a b", "cut": "-c1 a",
    "grep": "x a", "egrep": "x a", "fgrep": "x a", "column": "-t a",
    "diff": "a b", "cmp": "a b", "comm": "a b", "cp": "a b", "mv": "a b", "rm": "a", "stat": "a",
    "chmod": "600 a", "chown": "0 a", "chgrp": "0 a", "tar": "'cf t' a", "find": ". '-name a'",
    "basename": "a b", "dirname": "a", "realpath": "a", "readlink": "-f a", "mktemp": "aXXX",
    "mkdir": "c", "rmdir": "/dst", "touch": "a", "kill": "-l", "stty": "sane",
    "pgrep": "init", "pkill": "init", "pidof": "init", "killall": "init",
    "ping": "'-c 1' 127.0.0.1", "traceroute": "127.0.0.1 60", "tracepath": "127.0.0.1",
    "arping": "'-c 1' '-I lo' 127.0.0.1", "ip": "link show lo", "bridge": "fdb show",
    "brctl": "show", "ifconfig": "lo", "route": "-n", "arp": "-n", "netstat": "-tn", "ss": "-tn",
    "sysctl": "net.ipv4.ip_forward", "tcpdump": "'-i lo' icmp", "conntrack": "-L",
    "iptables": "'-S INPUT'", "iptables-nft": "'-S INPUT'", "iptables-legacy": "'-S INPUT'",
    "tc": "qdisc add dev lo root netem delay 1ms", "ethtool": "-k lo", "iperf3": "'-c 127.0.0.1'",
    "nstat": "-z 'Tcp*'", "jq": "-R . a",
    "systemctl": "status kubelet", "journalctl": "'-u kubelet' '-n 5'",
    "agnhost": "connect 127.0.0.1:80", "agnhost-2": "dns-suffix", "redis-cli": "'-p 1' | ping",
    "birdc": "'-s none' | show status", "calicoctl": "ipam show", "serf": "members",
    "weave": "status peers", "docker": "ps -a", "crictl": "ps -a", "nsenter": "'-t 1' -n | true",
    "old-nslookup": "web 127.0.0.1",
    "ipset": "list", "nft": "list ruleset",
}  # fmt: skip
# Commands that take any number of names that need not exist.
ANY_OPERAND = {
    "curl", "dig", "dirname", "getent", "killall", "mkdir", "pidof", "printenv", "readlink",
    "realpath", "tee", "touch", "watch", "wget", "which", "vi", "vim", "nano", "ssh",
    "birdc", "redis-cli",
}  # fmt: skip
# Further subcommands and forms.
MORE_LINES = [
    *(f"kubectl {verb}" for verb in WITHOUT_OPERANDS), "kubectl config view",
    "docker version", "crictl pods", "crictl version", "serf version", "serf keygen",
    "weave version", "dd 'if=a' of=c", "find . -depth",
]  # fmt: skip


@pytest.fixture(autouse=True)
def jq_in_process(monkeypatch: pytest.MonkeyPatch) -> None:
    """Evaluate filters without a child process, as the browser does."""
    monkeypatch.setattr(engine, "_is_in_browser", lambda: True)


async def outcome(name: str, words: list[str]) -> tuple[int | None, str]:
    """Return the exit status (None if the command keeps running) and the output."""
    ctx = place(memory(a="x\n", b="x\n"), b"")
    KernelTimers(ctx.kernel)
    ctx.ns.link_set("lo", up=True)
    ctx.commands, ctx.cwd = Commands(lambda command: True, OTHER_COMMANDS), "/src"
    ctx.stdout = ctx.stderr = output = Buffer()
    try:
        async with asyncio.timeout(60):
            status = await run_command(ctx, [name, *" ".join(words).split()])
    except TimeoutError:
        return None, output.text
    return status, output.text


async def skipped_words(name: str, arguments: str) -> list[str]:
    """Return the command lines whose additional word was not reported."""
    own, _, rest = arguments.partition("|")
    words = shlex.split(own)
    usual = await outcome(name, [*words, rest])
    skipped = []
    for word in (*UNKNOWN_OPTIONS, *(() if name in ANY_OPERAND else (SURPLUS,))):
        for at in range(len(words) + 1):
            line = [*words[:at], word, *words[at:], rest]
            status, output = await outcome(name, line)
            # Some valid lines fail too, as no server runs; the error must be another one.
            if not status or not output or (status, output) == usual:
                skipped.append(" ".join([name, *line]))
    return skipped


@pytest.mark.parametrize("name", sorted({*COMMANDS, *OTHER_COMMANDS} - ANY_WORD - WRAPPERS))
def test_unknown_arguments_are_rejected(name: str) -> None:
    with contextlib.closing(SimLoop()) as loop:
        skipped = loop.run_until_complete(skipped_words(name, LINES.get(name, "")))
    assert skipped == []


@pytest.mark.parametrize("line", MORE_LINES)
def test_subcommands_reject_unknown_arguments(line: str) -> None:
    with contextlib.closing(SimLoop()) as loop:
        assert loop.run_until_complete(skipped_words(*line.split(" ", 1))) == []


@pytest.mark.parametrize("verb", VERBS)
async def test_every_kubectl_subcommand_rejects_unknown_options(verb: str) -> None:
    for option in UNKNOWN_OPTIONS:
        status, output = await outcome("kubectl", [verb, option])
        # For diff, 1 means that there are differences.
    assert (status, output.split()[:2]) == (2 if verb == "diff" else 1, ["error:", "unknown"])


def test_every_module_that_defines_a_command_is_covered() -> None:
    root = Path(__file__).parents[5]
    defining = {
        "podwire." + ".".join(path.relative_to(root).with_suffix("").parts).removeprefix("podwire.")
        for package in ("podwire", "agents", "emulator")
        for path in (root / package).rglob("*.py")
        if "shell.context import" in (text := path.read_text()) and re.search(r"\bCommand\(", text)
    }
    covered = {
        *(f"podwire.emulator.userland.shell.commands.{module}" for module in COMMANDS.values()),
        *(getattr(each.run, "func", each.run).__module__ for each in OTHER_COMMANDS.values()),
        *(each.run.__module__ for image in IMAGES for each in image.commands.values()),
        "podwire.emulator.userland.shell.commands.table",  # an example in its docstring
        # It makes commands of the programs of images, which the next test covers.
        "podwire.agents.kubelet.container",
        # Its commands pass all their arguments to programs of the host.
        "podwire.agents.node.control.programs.host_containers",
        # It has the CLI's parser; see tests/sim/apps/browser/test_commands.py.
        "podwire.cli.virtual_shell.commands",
    }
    assert defining - covered == set()


@pytest.mark.parametrize(
    "image", [each for each in IMAGES if each.programs], ids=lambda each: each.names[0]
)
def test_programs_of_images_report_unknown_arguments(image: Image) -> None:
    """A program fails, or names the word in a warning if real manifests must still run."""
    reference = f"{image.names[0]}:{(*image.tags, 'latest')[0]}"
    default = (
        " ".join((*image.entrypoint, *image.cmd)).replace("daemon off;", "daemon\toff;").split(" ")
    )

    async def scenario(pods: ImagePods) -> None:
        for name in image.programs.keys() - WRAPPERS:
            names = [word.rpartition("/")[2] for word in default]
            words = default[names.index(name) :] if name in names else [name]
            # Not between an option and its value.
            for at in {1, len(words)}:
                for word in (UNKNOWN_OPTIONS[0], SURPLUS):
                    pod = pods.run(reference, *words[:at], word, *words[at:])
                    await asyncio.sleep(0.01)  # virtual time
                    has_failed = pod._task.done() and pod._task.result() != 0
                    assert word in pod.log or (has_failed and pod.log), (name, word, pod.log)
                    pod._task.cancel()
                    await asyncio.wait([pod._task])

    in_virtual_time(scenario)
