"""Selects a remedy's commands if they write, and runs command lines on a virtual cluster."""

from __future__ import annotations

import asyncio
import re
import shlex
from typing import TYPE_CHECKING, Final

from podwire import PodwireError
from podwire.emulator.base.remedy import Remedy

if TYPE_CHECKING:
    from collections.abc import Collection

    from podwire import Cluster

COMMAND_TIMEOUT_S: Final = 200
_START: Final = re.compile(r"(podwire|kubectl|calicoctl|echo|printf) ")
_ANSI_QUOTED: Final = r"\$'(?:\\.|[^'\\])*'"
_QUOTED: Final = rf"""{_ANSI_QUOTED}|'[^']*'|"(?:\\.|[^"\\])*"|\\."""
_WRITING_VERBS: Final = frozenset(
    """
    annotate apply create delete expose label patch replace restart resume scale set taint
    uncordon undo heal configure release
    """.split()  # noqa: SIM905
)
_WRITING_WORDS: Final = frozenset(
    """
    add append change del delete flush replace set start restart reload stop enable disable
    configure expose connect forget rmpeer reset join addif delif hairpin tee insert destroy kill
    force-leave leave restore -A -D -E -F -I -K -N -P -R -X -w
    """.split()  # noqa: SIM905
)
# These change nothing without one of the words above; any other program may.
_INSPECTING: Final = frozenset(
    """
    arp bird birdc birdcl birdc6 birdcl6 brctl bridge calicoctl cat conntrack curl dig dmesg ethtool
    getent grep head host ip ip6tables ip6tables-save ipset iptables iptables-save ipvsadm
    journalctl kubectl ls netstat nft nslookup nstat pgrep ping ps serf ss sysctl systemctl tail tc
    tcpdump tracepath traceroute weave wget
    """.split()  # noqa: SIM905
)
_WRAPPERS: Final = re.compile(r"^(ip netns exec \S+ |(ba)?sh -e?c )+")


def _split(text: str, separator: str) -> list[str]:
    """Split at a separator outside quotes."""
    parts, start = [], 0
    for found in re.finditer(f"{_QUOTED}|({separator})", text):
        if found[1]:
            parts.append(text[start : found.start()])
            start = found.end()
    return [*parts, text[start:]]


def words_of(command: str) -> list[str]:
    """Split a command into words as bash does; ``shlex`` alone cannot read ``$'…'``."""

    def requoted(found: re.Match[str]) -> str:
        if not found[0].startswith("$"):
            return found[0]
        # The escapes stand for bytes, and the other characters for their UTF-8.
        content = found[0][2:-1].encode().decode("unicode_escape").encode("latin-1")
        return shlex.quote(content.decode(errors="surrogateescape"))

    return shlex.split(re.sub(_QUOTED, requoted, command))


def on_one_line(printed: str) -> Remedy:
    """Return the remedy in the message of an error, which has only its printed lines."""
    lines = [line.strip() for line in printed.splitlines()]
    advice = [line.rstrip(".:") for line in lines if not _START.match(line)]
    commands = [line for line in lines if _START.match(line)]
    return Remedy("".join(advice[:1]), *commands[:1])


def commands_in(remedy: str) -> list[str]:
    """Return the single commands of a remedy; [] if they change nothing."""
    remedy = Remedy.of(remedy)
    is_hidden = not remedy.commands and re.search(f": {_START.pattern}", remedy.advice)
    assert not is_hidden, f"a command is only in the text of a remedy: {remedy}"
    commands = [each for line in remedy.commands for each in _split(line, " && ")]
    return commands if any(map(_writes, commands)) else []


def _writes(command: str) -> bool:
    try:
        words = words_of(command)
    except ValueError:
        return True  # it fails when it is pasted
    if "--" not in words:
        return not _WRITING_VERBS.isdisjoint(words)
    inner = " ".join(words[words.index("--") + 1 :]).split()
    is_assignment = "sysctl" in inner and "=" in inner[-1]
    program = _WRAPPERS.sub("", " ".join(inner)).partition(" ")[0]
    if is_assignment or program not in _INSPECTING:
        return True
    return not (_WRITING_WORDS | _WRITING_VERBS | {">", ">>"}).isdisjoint(inner)


def machine_of(command: str) -> str:
    """Return the machine on which ``podwire exec`` runs a command, or ""."""
    found = re.match(r"podwire exec (?:--name \S+ )?(\S+) -- ", command)
    return found[1] if found else ""


class Terminal:
    """The user's shell.  kubectl runs on a node, because a virtual cluster has no host."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._console = cluster.nodes[0]
        # Keeps the injected faults, which would end with their blocks.
        self._blocks: list[object] = []

    def avoid(self, machines: Collection[str]) -> None:
        """Run kubectl on a node other than these, if there is one."""
        others = (each for each in self._cluster.nodes if each not in machines)
        self._console = next(others, self._console)

    async def run(self, commands: Collection[str]) -> str:
        """Run commands as if joined by ``&&``; return the error, or ""."""
        for command in commands:
            try:
                async with asyncio.timeout(COMMAND_TIMEOUT_S):
                    error = await self._run(command)
            except (PodwireError, TimeoutError, ValueError) as raised:
                error = f"{type(raised).__name__}: {raised}"
            if error:
                return " ".join(error.split())
        return ""

    async def _run(self, command: str) -> str:
        *feeding, last = _split(command, r" \| (?=podwire )")
        if feeding:
            return await self._run_pipeline(" | ".join(feeding), last)
        if not command.startswith("podwire "):
            return await self._exec(self._console, "sh", "-c", command)
        _, subcommand, *words = words_of(command)
        words = words[2:] if words[:1] == ["--name"] else words
        if subcommand == "exec" and "--" in words:
            options, argv = words[: words.index("--")], words[words.index("--") + 1 :]
            namespace = "default"
            if "-n" in options:
                namespace = options.pop(options.index("-n") + 1)
                options.remove("-n")
            return await self._exec(options[-1], *argv, namespace=namespace)
        if subcommand == "calicoctl":
            return await self._exec(self._console, "calicoctl", *words)
        if subcommand in ("crash", "hang"):
            block = getattr(self._cluster, subcommand)(*words, may_miss=True)
            self._blocks.append(block)
            await block.__aenter__()
        elif subcommand == "heal":
            injector = await self._cluster._injector()
            faults = injector.select(*words) if words else injector.faults()
            if words and not faults:
                return "heal: no fault is active there"
            await injector.heal(faults)
        elif subcommand not in ("status", "logs", "diagnose", "trace", "changes"):
            return f"the judge cannot run 'podwire {subcommand}'"
        return ""

    async def _run_pipeline(self, producer: str, command: str) -> str:
        """Run ``producer | podwire …`` on the machine that reads the input."""
        if machine := machine_of(command):
            consumer = command.partition(" -- ")[2]
        else:
            machine, consumer = self._console, re.sub(r"^podwire | --name \S+", "", command)
        return await self._exec(machine, "sh", "-c", f"{producer} | {consumer}")

    async def _exec(self, machine: str, *argv: str, namespace: str = "default") -> str:
        done = await self._cluster.exec(machine, *argv, namespace=namespace)
        return f"exit code {done.exit_code}: {done.stderr or done.stdout}" if done.exit_code else ""
