"""nstat, of iproute2."""

from __future__ import annotations

import contextlib
import json
from fnmatch import fnmatchcase
from typing import Final

from podwire.emulator.net.stack.show.snmp import GAUGES, snmp6_counters, snmp_counters
from podwire.emulator.userland.shell.context import Command, ShellContext, whole_number
from podwire.emulator.userland.shell.options import Syntax, not_emulated

SYNTAX: Final = Syntax(
    "a|ignore z|zeros n|nooutput r|reset s|noupdate j|json",
    missing="d|scan t|interval p|pretty h V v",
    status=255,
)


async def nstat(ctx: ShellContext, argv: list[str]) -> int:
    """Print how much the counters have risen since the last call, which a file remembers."""
    args = SYNTAX.parse(argv)
    path = ctx.path(ctx.env.get("NSTAT_HISTORY", f"/tmp/.nstat.u{ctx.uid}"))
    groups = snmp_counters(ctx.ns)
    extended = groups.pop("TcpExt")
    groups |= snmp6_counters(ctx.ns) | {"TcpExt": extended}
    counts = {
        group + name: count
        for group, counters in groups.items()
        for name, count in counters.items()
        if group + name not in GAUGES
    }
    # A node's files outlive its kernel, and all of its namespaces share them.
    source = f"#kernel {ctx.kernel.log.booted_at} {ctx.ns.name}"
    history = {} if "r" in args else _read_history(ctx, path, source)
    patterns = [pattern.lower() for pattern in args.operands] or ["*"]
    for operand in args.operands:
        # The counter of an ICMP type appears with its first message.
        known = (name.lower() for name in (*counts, *GAUGES))
        if not operand.lower().startswith(("icmpmsg", "icmp6intype", "icmp6outtype")) and not any(
            fnmatchcase(name, operand.lower()) for name in known
        ):
            raise not_emulated(f"the counter {operand}", args.status)
    selected = {
        name: count
        for name, count in counts.items()
        if any(fnmatchcase(name.lower(), pattern) for pattern in patterns)
    }
    if "s" not in args or "r" in args:
        kept = {} if "s" in args else history | selected
        lines = [source, *(f"{name} {count}" for name, count in kept.items())]
        ctx.files.write(path, "".join(f"{line}\n" for line in lines).encode())
    if "a" not in args:
        selected = {name: max(0, n - history.get(name, 0)) for name, n in selected.items()}
    shown = {name: count for name, count in selected.items() if count or "z" in args}
    if "n" in args:
        return 0
    if "j" in args:
        ctx.out(json.dumps({"kernel": shown}, separators=(",", ":")) + "\n")
    else:
        # The last column is a rate that only nstat's daemon measures.
        ctx.out("#kernel\n" + "".join(f"{name:<32}{n:<16}{0:6.1f}\n" for name, n in shown.items()))
    return 0


def _read_history(ctx: ShellContext, path: str, source: str) -> dict[str, int]:
    with contextlib.suppress(FileNotFoundError):
        first, *lines = ctx.files.read(path).decode("utf-8", "replace").split("\n")
        if first == source:
            rows = (line.partition(" ") for line in lines if line)
            return {name: whole_number(count) or 0 for name, _, count in rows}
    return {}


COMMAND: Final = Command(nstat, usage="nstat [-aznrsj] [PATTERN]...", in_images=("netshoot",))
