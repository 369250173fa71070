"""Create and remove the links and routes of a Calico pod in the node's kernel.

A pod has a veth without a bridge.  Its default gateway is 169.254.1.1, for which the host answers
ARP requests (proxy_arp); for IPv6 it is the link-local address of the host's end.  Source:
projectcalico/calico cni-plugin/pkg/dataplane/linux/dataplane_linux.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.calico.felix.core.network import WORKLOAD_SYSCTLS, workload_route
from podwire.agents.calico.resources.errors import CniError
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import V6, Prefix, ip_version, parse_address, parse_ip
from podwire.emulator.net.stack.ip.fib import Route

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.stack.records import LinkInfo

GATEWAY: Final = parse_ip("169.254.1.1")
HOST_MAC: Final = b"\xee" * 6
# The link-local address of HOST_MAC.
GATEWAY6: Final = parse_address("fe80::ecee:eeff:feee:eeee")


def connect(
    kernel: Kernel,
    netns: str,
    ifname: str,
    host: str,
    addresses: Sequence[int],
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
        if any(ip_version(ip) == 6 for ip in addresses):
            for ns, dev in ((root, host), (pod, ifname)):
                ns.sysctl[f"net.ipv6.conf.{dev}.accept_dad"] = 0
                ns.sysctl[f"net.ipv6.conf.{dev}.disable_ipv6"] = 0
        root.link_set(host, up=True)
        pod.link_set(ifname, mtu=mtu, up=True)
        for ip in addresses:
            _default_route(pod, ifname, ip_version(ip))
            pod.addr_add(ifname, ip, Prefix.single(ip).length)
            for name, value in WORKLOAD_SYSCTLS[ip_version(ip)]:
                root.sysctl[name.format(host)] = value
            _host_route(kernel, host, ip)
    except UsageError as error:
        disconnect(kernel, netns, ifname)
        raise CniError(f"error configuring interface {host}: {error}") from None
    except CniError:
        disconnect(kernel, netns, ifname)
        raise
    return pod.link(ifname).mac


def _default_route(pod: NetNs, ifname: str, version: int) -> None:
    if version == 4:
        pod.route_replace(Route(Prefix(GATEWAY, 32), dev=ifname, scope="link"))
        pod.route_replace(Route(Prefix(0, 0), gateway=GATEWAY, dev=ifname))
    else:
        pod.route_replace(Route(Prefix(V6, 0), gateway=GATEWAY6, dev=ifname))


def _host_route(kernel: Kernel, host: str, ip: int) -> None:
    wanted = workload_route(ip, host)
    for route in kernel.root.routes(version=ip_version(ip)):
        if route.dst == wanted.dst and route.dev != host and route.metric == wanted.metric:
            index = _link(kernel, host).index
            raise CniError(
                f"route (Ifindex: {index}, Dst: {wanted.dst}, Scope: link) already exists "
                f"for an interface other than '{host}'"
            )
    kernel.root.route_replace(wanted)


def disconnect(kernel: Kernel, netns: str, ifname: str) -> None:
    """Remove a sandbox's veth, if it exists; a newer sandbox may have its name on the host."""
    if netns in kernel.netns_names():
        pod = kernel.netns(netns)
        if ifname in pod.devices:
            pod.link_del(ifname)


def _link(kernel: Kernel, name: str) -> LinkInfo:
    for link in kernel.root.links():
        if link.name == name:
            return link
    raise CniError(f"Link not found: {name}")
