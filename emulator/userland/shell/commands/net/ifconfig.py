"""ifconfig of net-tools and of busybox."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import format_ip, format_mac, mask_of
from podwire.emulator.net.stack.show.ifconfig import render_ifconfig
from podwire.emulator.net.stack.show.link import flags_of
from podwire.emulator.userland.shell.context import Command, ShellContext

if TYPE_CHECKING:
    from podwire.emulator.net.stack.records import AddrInfo, LinkInfo

# The flags that busybox prints, in its order; LOWER_UP is printed as RUNNING.
_FLAGS = ("UP", "BROADCAST", "LOOPBACK", "RUNNING", "NOARP", "MULTICAST")


async def ifconfig(ctx: ShellContext, argv: list[str]) -> int:
    """Print one device, those that are up, or with -a all."""
    every = "-a" in argv[1:]
    names = [word for word in argv[1:] if not word.startswith("-")]
    links = {link.name: link for link in ctx.ns.links()}
    if names and names[0] not in links:
        if ctx.style == "busybox":
            ctx.err(f"ifconfig: {names[0]}: error fetching interface information: ")
            ctx.err("Device not found\n")
        else:
            ctx.err(f"{names[0]}: error fetching interface information: Device not found\n")
        return 1
    shown = [
        link for link in links.values() if link.name in names or (not names and (every or link.up))
    ]
    if ctx.style != "busybox":
        ctx.out(render_ifconfig(shown, ctx.ns.addrs(), everything=True))
        return 0
    for link in shown:
        held = next((each for each in ctx.ns.addrs() if each.dev == link.name), None)
        ctx.out(_busybox_text(link, held))
    return 0


def _busybox_text(link: LinkInfo, address: AddrInfo | None) -> str:
    """One device as busybox prints it."""
    loop = link.kind == "lo"
    mac = format_mac(link.mac).upper()
    encap = "Local Loopback  " if loop else f"Ethernet  HWaddr {mac}  "
    lines = [f"{link.name:<9} Link encap:{encap}"]
    if address is not None:
        text = f"          inet addr:{format_ip(address.ip)}  "
        if not loop:
            text += f"Bcast:{format_ip(address.broadcast or 0)}  "
        lines.append(f"{text}Mask:{format_ip(mask_of(address.length))}")
    names = {"RUNNING" if flag == "LOWER_UP" else flag for flag in flags_of(link)}
    flags = " ".join(flag for flag in _FLAGS if flag in names)
    lines += [
        f"          {flags}  MTU:{link.mtu}  Metric:1",
        f"          RX packets:{link.rx_packets} errors:0 dropped:{link.rx_dropped} "
        "overruns:0 frame:0",
        f"          TX packets:{link.tx_packets} errors:0 dropped:{link.tx_dropped} "
        "overruns:0 carrier:0",
        f"          collisions:0 txqueuelen:{link.txqlen} ",
        f"          RX bytes:{link.rx_bytes} ({_human(link.rx_bytes)})  "
        f"TX bytes:{link.tx_bytes} ({_human(link.tx_bytes)})",
        "",
    ]
    return "\n".join(lines) + "\n"


def _human(size: float) -> str:
    for unit in ("B", "KiB", "MiB", "GiB"):
        if size < 1024:
            return f"{size:.1f} {unit}"
        size /= 1024
    return f"{size:.1f} TiB"


COMMAND: Final = Command(ifconfig, usage="ifconfig [-a] [DEVICE]")
