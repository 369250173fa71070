"""Create and remove the links and routes of a Calico pod in the node's kernel.

A pod has a veth without a bridge.  Its default gateway is 169.254.1.1, for which the host answers
ARP requests (proxy_arp).  Source: projectcalico/calico
cni-plugin/pkg/dataplane/linux/dataplane_linux.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.calico.resources.errors import CniError
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix, format_ip, parse_ip
from podwire.emulator.net.stack.ip.fib import Route

if TYPE_CHECKING:
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.records import LinkInfo

GATEWAY: Final = parse_ip("169.254.1.1")
HOST_MAC: Final = b"\xee" * 6
_HOST_SYSCTLS: Final = (
    ("net.ipv4.conf.{}.route_localnet", 1),
    ("net.ipv4.neigh.{}.proxy_delay", 0),
    ("net.ipv4.conf.{}.proxy_arp", 1),
    ("net.ipv4.conf.{}.forwarding", 1),
)


def connect(
    kernel: Kernel,
    netns: str,
    ifname: str,
    host: str,
    ip: int,
    *,
    mtu: int,
    mac: bytes | None = None,
) -> bytes:
    """Make the veth, addresses and routes; returns the pod's MAC.  A CniError leaves no link."""
    root, pod = kernel.root, kernel.netns(netns)
    try:
        if host in root.devices:
            # It belongs to an earlier sandbox of the same pod.
            root.link_del(host)
        root.link_add(host, "veth", mac=HOST_MAC, mtu=mtu, peer=ifname, peer_ns=pod, peer_mac=mac)
        root.link_set(host, up=True)
        pod.link_set(ifname, mtu=mtu, up=True)
        pod.route_replace(Route(Prefix(GATEWAY, 32), dev=ifname, scope="link"))
        pod.route_replace(Route(Prefix(0, 0), gateway=GATEWAY, dev=ifname))
        pod.addr_add(ifname, ip, 32)
        for name, value in _HOST_SYSCTLS:
            root.sysctl[name.format(host)] = value
        _host_route(kernel, host, ip)
    except UsageError as error:
        disconnect(kernel, netns, ifname, host)
        raise CniError(f"error configuring interface {host}: {error}") from None
    except CniError:
        disconnect(kernel, netns, ifname, host)
        raise
    return pod.link(ifname).mac


def _host_route(kernel: Kernel, host: str, ip: int) -> None:
    dst = Prefix(ip, 32)
    for route in kernel.root.routes():
        if route.dst == dst and route.dev != host and not route.metric:
            index = _link(kernel, host).index
            raise CniError(
                f"route (Ifindex: {index}, Dst: {format_ip(ip)}/32, Scope: link) already exists "
                f"for an interface other than '{host}'"
            )
    kernel.root.route_replace(Route(dst, dev=host, scope="link"))


def disconnect(kernel: Kernel, netns: str, ifname: str, host: str) -> None:
    """Remove the veth; it is no error if it is gone already."""
    if netns in kernel.netns_names():
        pod = kernel.netns(netns)
        if ifname in pod.devices:
            pod.link_del(ifname)
            return
    elif host in kernel.root.devices:
        kernel.root.link_del(host)


def _link(kernel: Kernel, name: str) -> LinkInfo:
    for link in kernel.root.links():
        if link.name == name:
            return link
    raise CniError(f"Link not found: {name}")
