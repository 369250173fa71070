"""Runs the plugins in /opt/cni/bin in the node's emulated shell, and never on the host."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.cni import exchange
from podwire.agents.cni.call import BIN_DIR, IFNAME
from podwire.agents.cni.errors import CniError, missing_plugin
from podwire.agents.cni.result import AddressConf, CniResult, Interface, RouteConf
from podwire.emulator.net.addr import format_mac, ip_version, parse_address
from podwire.emulator.userland.shell.context import Buffer, Pipe
from podwire.emulator.userland.shell.run import is_script, run_command, script_line

if TYPE_CHECKING:
    import logging
    from collections.abc import Callable, Sequence

    from podwire.agents.cni.call import Call
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.userland.shell.context import ShellContext

# Until a plugin exits, its pod can neither show an error nor be deleted.  Upstream waits for the
# kubelet's timeout of 4 minutes.
TIMEOUT_S: Final = 60.0
# For DEL after a reboot, which the kubelet's start waits for.
CLEANUP_TIMEOUT_S: Final = 5.0
# Without it, an endless loop would stop virtual time, and never reach these limits.
_LOOP_PAUSE_S: Final = 0.002
# The last lines of a plugin's stderr that are logged; enough for a script with ``set -x``.
MAX_LOGGED_LINES: Final = 100
_ELF_MAGIC: Final = b"\x7fELF"


async def run_program(
    command: str,
    plugin: dict[str, Any],
    call: Call,
    previous: dict[str, Any] | None,
    shell: Callable[..., ShellContext],
    log: logging.Logger,
) -> str:
    """Run ADD or DEL, log its stderr and return its stdout; raises CniError or OSError."""
    stdin, stdout, stderr = Pipe(), Buffer(), Buffer()
    stdin.write(json.dumps(exchange.request(plugin, call, previous)).encode())
    stdin.close_write()
    context = shell(stdin=stdin.reader, stdout=stdout, stderr=stderr)
    context.loop_pause_s = _LOOP_PAUSE_S
    has_netns = call.netns in context.kernel.netns_names()
    context.env |= exchange.variables(command, call, has_netns=has_netns)

    path = f"{BIN_DIR}/{plugin['type']}"
    if not is_script(context.files, path):
        raise missing_plugin(plugin["type"])
    if context.files.read_part(path, 0, len(_ELF_MAGIC)) == _ELF_MAGIC:
        raise CniError(f"{path} is a compiled program, but a node can only run shell scripts")
    timeout_s = TIMEOUT_S if has_netns else CLEANUP_TIMEOUT_S
    try:
        async with asyncio.timeout(timeout_s):
            status = await run_command(context, script_line(context, [path]))
    except TimeoutError:
        raise CniError(f"{path} was killed after {timeout_s:g} s") from None
    finally:
        for line in stderr.text.splitlines()[-MAX_LOGGED_LINES:]:
            log.info("%s %s: %s", path, command, line[: exchange.MAX_QUOTED])
    if status:
        raise CniError(exchange.failure_message(status, stdout.text, stderr.text))
    return stdout.text


def observed_result(kernel: Kernel, call: Call, ips: Sequence[str]) -> dict[str, Any]:
    """Return the result of a pod network's plugin, which itself reports only the addresses."""
    ns, interfaces = kernel.netns(call.netns), []
    if IFNAME in ns.devices:
        link = ns.devices[IFNAME].info()
        peers = (each for each in kernel.root.links() if each.index == link.link_index)
        interfaces = [Interface(each.name, format_mac(each.mac)) for each in peers]
        interfaces.append(Interface(IFNAME, format_mac(link.mac), f"/var/run/netns/{call.netns}"))

    addresses: list[AddressConf] = []
    routes: list[RouteConf] = []
    for ip in map(parse_address, ips):
        version = ip_version(ip)
        indirect = [
            RouteConf(each.dst, each.gateway) for each in ns.routes("main", version) if each.gateway
        ]
        gateway = indirect[0].gateway if indirect else 0
        routes += indirect
        for each in ns.addrs(version):
            if each.ip == ip:
                addresses.append(AddressConf(ip, each.length, gateway, len(interfaces) - 1))
    result = CniResult(tuple(interfaces), tuple(addresses), tuple(routes))
    return result.to_json(call.conf.cni_version)
