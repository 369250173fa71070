"""Links, addresses, routes and rules of the namespace this process is in, over rtnetlink.

Numbers are those of linux/rtnetlink.h, if_link.h, if_addr.h and fib_rules.h.
"""

from __future__ import annotations

import os
import socket
import struct
from typing import Final

from podwire.emulator.host.linux.core.route_copies import COPY_PROTOCOL

NLMSG_ERROR, NLMSG_DONE = 2, 3
NLM_F_REQUEST, NLM_F_ACK, NLM_F_DUMP = 1, 4, 0x300
RTMGRP_LINK, RTMGRP_IPV4_ROUTE, RTMGRP_IPV6_ROUTE = 0x1, 0x40, 0x400
RTMGRP_IPV4_RULE, RTMGRP_IPV6_RULE = 0x80, 0x40000
RTM_GETROUTE, RTM_GETRULE = 26, 34
NLM_F_REPLACE, NLM_F_EXCL, NLM_F_CREATE = 0x100, 0x200, 0x400
RTM_NEWLINK, RTM_NEWADDR, RTM_DELADDR = 16, 20, 21
RTM_NEWROUTE, RTM_DELROUTE, RTM_NEWRULE, RTM_DELRULE = 24, 25, 32, 33
IFF_UP, IFF_NOARP = 0x1, 0x80
IFLA_ADDRESS, IFLA_IFNAME, IFLA_MTU, IFLA_LINKINFO, IFLA_NET_NS_FD = 1, 3, 4, 18, 28
IFLA_INFO_KIND, IFLA_INFO_DATA, VETH_INFO_PEER = 1, 2, 1
IFA_ADDRESS, IFA_LOCAL, IFA_FLAGS = 1, 2, 8
IFA_F_NODAD, IFA_F_PERMANENT, IFA_F_NOPREFIXROUTE = 0x02, 0x80, 0x200
RTA_DST, RTA_OIF, RTA_GATEWAY, RTA_PREFSRC = 1, 4, 5, 7
RTNH_F_ONLINK: Final = 4
RT_SCOPE_UNIVERSE, RT_SCOPE_LINK = 0, 253
RT_TABLE_MAIN, RT_TABLE_LOCAL = 254, 255
FRA_IIFNAME, FRA_PRIORITY, FRA_PROTOCOL = 3, 6, 21
FR_ACT_TO_TBL: Final = 1


def attribute(kind: int, value: bytes | int | str) -> bytes:
    """A struct rtattr with its value, padded."""
    if isinstance(value, int):
        value = struct.pack("=I", value)
    elif isinstance(value, str):
        value = value.encode() + b"\0"
    return struct.pack("=HH", 4 + len(value), kind) + value + bytes(-len(value) % 4)


def family_of(address: str) -> socket.AddressFamily:
    """Return the family of an address in text."""
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def open_socket(groups: int = 0) -> socket.socket:
    """Open a socket that receives the notifications of ``groups``."""
    sock = socket.socket(
        socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, socket.NETLINK_ROUTE
    )
    sock.bind((0, groups))
    return sock


def dump_routes(sock: socket.socket) -> list[bytes]:
    """Return the body of a message for each route in the socket's namespace."""
    return _dump(sock, RTM_GETROUTE)


def dump_rules(sock: socket.socket) -> list[bytes]:
    """Return the body of a message for each routing rule in the socket's namespace."""
    return _dump(sock, RTM_GETRULE)


def _dump(sock: socket.socket, request_kind: int) -> list[bytes]:
    request = struct.pack("=B11x", socket.AF_UNSPEC)
    flags = NLM_F_REQUEST | NLM_F_DUMP
    sock.send(struct.pack("=IHHII", 16 + len(request), request_kind, flags, 1, 0) + request)
    bodies: list[bytes] = []
    while True:
        data, at = sock.recv(65536), 0
        while at < len(data):
            size, kind = struct.unpack_from("=IH", data, at)
            if kind in (NLMSG_DONE, NLMSG_ERROR):
                return bodies
            bodies.append(data[at + 16 : at + size])
            at += size + -size % 4


def delete_dumped_route(sock: socket.socket, body: bytes) -> None:
    """Delete a route of ``dump_routes``, unless it is already gone."""
    flags = NLM_F_REQUEST | NLM_F_ACK
    sock.send(struct.pack("=IHHII", 16 + len(body), RTM_DELROUTE, flags, 1, 0) + body)
    sock.recv(65536)


class Netlink:
    """A connection to the kernel: each request is acknowledged, or raises OSError."""

    def __init__(self) -> None:
        self._socket = open_socket()

    def __enter__(self) -> Netlink:
        return self

    def __exit__(self, *_: object) -> None:
        self._socket.close()

    def _request(self, kind: int, body: bytes, flags: int = 0) -> None:
        flags |= NLM_F_REQUEST | NLM_F_ACK
        self._socket.send(struct.pack("=IHHII", 16 + len(body), kind, flags, 1, 0) + body)
        reply = self._socket.recv(65536)
        code = -struct.unpack_from("=i", reply, 16)[0]
        if code:
            raise OSError(code, os.strerror(code), f"rtnetlink request {kind}")

    def set_link(
        self,
        name: str,
        *,
        up: bool = True,
        arp: bool | None = None,
        mac: bytes | None = None,
        mtu: int | None = None,
    ) -> None:
        """Change an interface."""
        flags, change = (IFF_UP if up else 0), IFF_UP
        if arp is not None:
            flags, change = flags | (0 if arp else IFF_NOARP), change | IFF_NOARP
        body = struct.pack("=BxHiII", 0, 0, socket.if_nametoindex(name), flags, change)
        if mac is not None:
            body += attribute(IFLA_ADDRESS, mac)
        if mtu is not None:
            body += attribute(IFLA_MTU, mtu)
        self._request(RTM_NEWLINK, body)

    def add_veth(self, name: str, peer: str, peer_namespace: int) -> None:
        """Make a pair: ``name`` here, ``peer`` in the namespace of that descriptor."""
        there = bytes(16) + attribute(IFLA_IFNAME, peer) + attribute(IFLA_NET_NS_FD, peer_namespace)
        data = attribute(IFLA_INFO_DATA, attribute(VETH_INFO_PEER, there))
        info = attribute(IFLA_LINKINFO, attribute(IFLA_INFO_KIND, "veth") + data)
        body = bytes(16) + attribute(IFLA_IFNAME, name) + info
        self._request(RTM_NEWLINK, body, NLM_F_CREATE | NLM_F_EXCL)

    def address(
        self, name: str, address: str, length: int, *, add: bool = True, is_routed: bool = False
    ) -> None:
        """Add an address, with a route to its prefix if ``is_routed``, or take it away."""
        family = family_of(address)
        body = struct.pack("=BBBBI", family, length, 0, 0, socket.if_nametoindex(name))
        packed = socket.inet_pton(family, address)
        body += attribute(IFA_LOCAL, packed) + attribute(IFA_ADDRESS, packed)
        if not add:
            self._request(RTM_DELADDR, body)
            return
        flags = IFA_F_PERMANENT | (IFA_F_NODAD if family == socket.AF_INET6 else 0)
        body += attribute(IFA_FLAGS, flags | (0 if is_routed else IFA_F_NOPREFIXROUTE))
        self._request(RTM_NEWADDR, body, NLM_F_CREATE | NLM_F_REPLACE)

    def route(
        self,
        name: str,
        destination: str,
        length: int,
        gateway: str = "",
        source: str = "",
        *,
        table: int = RT_TABLE_MAIN,
        add: bool = True,
    ) -> None:
        """Add or replace the copy of an emulated route, or take it away."""
        family = family_of(destination)
        scope = RT_SCOPE_UNIVERSE if gateway else RT_SCOPE_LINK
        # No interface has a route to the gateways of some networks.
        flags = RTNH_F_ONLINK if gateway else 0
        body = struct.pack(
            *("=BBBBBBBBI", family, length, 0, 0, table),
            *(COPY_PROTOCOL, scope, 1, flags),
        )
        if length:
            body += attribute(RTA_DST, socket.inet_pton(family, destination))
        body += attribute(RTA_OIF, socket.if_nametoindex(name))
        if gateway:
            body += attribute(RTA_GATEWAY, socket.inet_pton(family, gateway))
        if source:
            body += attribute(RTA_PREFSRC, socket.inet_pton(family, source))
        if add:
            self._request(RTM_NEWROUTE, body, NLM_F_CREATE | NLM_F_REPLACE)
        else:
            self._request(RTM_DELROUTE, body)

    def rule(
        self,
        priority: int,
        table: int,
        *,
        incoming: str = "",
        add: bool = True,
        family: int = socket.AF_INET,
    ) -> None:
        """Have packets, or those that came in by an interface, looked up in a table."""
        body = struct.pack("=BBBBBBBBI", family, 0, 0, 0, table, 0, 0, FR_ACT_TO_TBL, 0)
        body += attribute(FRA_PRIORITY, priority)
        if incoming:
            body += attribute(FRA_IIFNAME, incoming)
        if add:
            body += attribute(FRA_PROTOCOL, bytes([COPY_PROTOCOL]))
            self._request(RTM_NEWRULE, body, NLM_F_CREATE | NLM_F_EXCL)
        else:
            self._request(RTM_DELRULE, body)
