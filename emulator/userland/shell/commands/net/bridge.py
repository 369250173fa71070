"""bridge, of iproute2: ports and forwarding entries."""

from __future__ import annotations

from typing import Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import parse_ip, parse_mac
from podwire.emulator.net.stack.show.bridge import render_bridge_fdb, render_bridge_link
from podwire.emulator.userland.shell.context import Command, ShellContext

USAGE: Final = """Usage: bridge [ OPTIONS ] OBJECT { COMMAND | help }
       bridge [ -force ] -batch filename
where  OBJECT := { link | fdb | mdb | vlan | vni | monitor }
       OPTIONS := { -V[ersion] | -s[tatistics] | -d[etails] |
                    -o[neline] | -t[imestamp] | -n[etns] name |
                    -com[pressvlans] -c[olor] -p[retty] -j[son] }
"""


async def bridge(ctx: ShellContext, argv: list[str]) -> int:
    """Run ``bridge fdb`` or ``bridge link``."""
    words = [word for word in argv[1:] if not word.startswith("-")]
    if not words:
        ctx.err(COMMAND.usage)
        return 255
    obj, verb, rest = words[0], words[1] if len(words) > 1 else "show", words[2:]
    try:
        if "fdb".startswith(obj):
            return _fdb(ctx, verb, rest)
        if "link".startswith(obj):
            ctx.out(render_bridge_link(ctx.ns.links()))
            return 0
    except UsageError as error:
        ctx.err(f"{error}\n")
        return 1 if str(error).startswith("Cannot find") else 2
    ctx.err(f'Object "{obj}" is unknown, try "bridge help".\n')
    return 255


def _fdb(ctx: ShellContext, verb: str, words: list[str]) -> int:
    dev = bridge_name = mac = dst = ""
    rest = list(words)
    while rest:
        word = rest.pop(0)
        if word in ("dev", "brport", "br", "dst") and rest:
            value = rest.pop(0)
            dev = value if word in ("dev", "brport") else dev
            bridge_name = value if word == "br" else bridge_name
            dst = value if word == "dst" else dst
        elif ":" in word:
            mac = word
    if verb in ("show", "list", "lst", "s"):
        for name in (dev, bridge_name):
            if name:
                ctx.ns.link(name)
        ctx.out(render_bridge_fdb(ctx.ns.fdb(), dev=dev, bridge=bridge_name))
        return 0
    if verb not in ("add", "append", "replace", "del", "delete"):
        ctx.err(f'Command "{verb}" is unknown, try "bridge fdb help".\n')
        return 255
    if not dev or not mac:
        ctx.err("Device and address are required arguments.\n")
        return 255
    if verb.startswith("del"):
        ctx.ns.fdb_del(dev, parse_mac(mac))
    elif verb == "add":
        ctx.ns.fdb_add(dev, parse_mac(mac), parse_ip(dst) if dst else None)
    else:
        ctx.ns.fdb_replace(dev, parse_mac(mac), parse_ip(dst) if dst else None)
    return 0


COMMAND: Final = Command(bridge, usage=USAGE)
