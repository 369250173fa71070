"""The network interfaces of the speaker's node."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class InterfaceAddress:
    """An address of an interface, 4 or 16 bytes, with its prefix length."""

    address: bytes
    length: int
    scope: str = "global"


@dataclass(frozen=True, slots=True)
class Interface:
    """One interface as the device protocol sees it."""

    index: int
    name: str
    up: bool
    running: bool
    mtu: int
    addresses: tuple[InterfaceAddress, ...] = ()
    broadcast: bool = True
    multicast: bool = True
    loopback: bool = False
