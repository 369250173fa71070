"""The link commands of a namespace: ``ip link add|del|set``.

Error texts are iproute2's (6.1) around the kernel's extack messages.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import IP_MAX, MAX_PORT, V6, ZERO_MAC, ip_version, needs_scope
from podwire.emulator.net.stack.devices.bridge import MAX_PORTS, Bridge
from podwire.emulator.net.stack.devices.fdb import AGEING_S, FdbEntry
from podwire.emulator.net.stack.devices.plain import Dummy, Loopback, Veth
from podwire.emulator.net.stack.devices.tap import Tap
from podwire.emulator.net.stack.devices.tunnel import Ipip, Vxlan
from podwire.emulator.net.stack.devices.underlay import Underlay
from podwire.emulator.net.wire import ipv6, vxlan

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.net.stack.devices.base import Device
    from podwire.emulator.net.stack.netns import NetNs

# Devices of one namespace: a node has 110 pods with one each, and a few for itself.
MAX_DEVICES: Final = 4096
NAME_MAX: Final = 15  # IFNAMSIZ less the NUL

EXISTS: Final = "RTNETLINK answers: File exists"
NOT_SUPPORTED: Final = "RTNETLINK answers: Operation not supported"
INVALID: Final = "RTNETLINK answers: Invalid argument"


def _int(attrs: Mapping[str, object], key: str, default: int) -> int:
    value = attrs.get(key, default)
    if not isinstance(value, int):
        raise UsageError(f"link attribute {key} must be a number, not {value!r}")
    return int(value)


def _str(attrs: Mapping[str, object], key: str) -> str:
    value = attrs.get(key, "")
    if not isinstance(value, str):
        raise UsageError(f"link attribute {key} must be a string, not {value!r}")
    return value


def check_vtep(ip: int, version: int = 0) -> None:
    """Reject an address that a vxlan device, of this IP version if it is given, cannot use."""
    if version and ip_version(ip) != version:
        raise UsageError("RTNETLINK answers: Address family not supported by protocol")
    if ip > IP_MAX and needs_scope(ip):
        raise UsageError("Error: VXLAN over link-local or multicast IPv6 is not emulated.")


class Links:
    """The devices of one namespace."""

    def __init__(self, ns: NetNs) -> None:
        self._ns = ns
        self.by_name: dict[str, Device] = {}
        self._next_index = 1
        self._highest_index = 0

    def get(self, name: str) -> Device:
        """Return a device; UsageError if there is none of that name."""
        device = self.by_name.get(name)
        if device is None:
            raise UsageError(f'Cannot find device "{name}"')
        return device

    def sorted(self) -> list[Device]:
        """The devices by index."""
        return sorted(self.by_name.values(), key=lambda device: device.index)

    # -- add -------------------------------------------------------------------------------------

    def add(
        self,
        name: str,
        kind: str,
        mac: bytes | None,
        mtu: int | None,
        attrs: Mapping[str, object],
    ) -> None:
        """``ip link add``; UsageError with the real text."""
        self._check_name(name)
        kernel = self._ns.kernel
        address = mac if mac is not None else kernel.random_mac()
        device: Device
        match kind:
            case "veth":
                self._add_veth(name, address, mtu, attrs)
                return
            case "bridge":
                device = Bridge(self._ns, name, address, mac_given=mac is not None)
                device.fdb.ageing_s = float(_int(attrs, "ageing_s", AGEING_S))
                device.fdb.entries[address] = FdbEntry(address, local=True)
            case "vxlan":
                device = self._make_vxlan(name, address, attrs)
            case "ipip":
                device = self._make_ipip(name, attrs)
            case "dummy":
                device = Dummy(self._ns, name, address)
            case "tap":
                device = Tap(self._ns, name, address)
            case "lo":
                device = Loopback(self._ns, name, ZERO_MAC)
            case "underlay":
                device = Underlay(
                    self._ns,
                    name,
                    address,
                    vxlan_port=_int(attrs, "vxlan_port", vxlan.PORT_LINUX),
                )
                peers = attrs.get("ip_map", {})
                assert isinstance(peers, dict)
                for ip, peer_mac in peers.items():
                    device.peer_set(ip, peer_mac)
            case _:
                raise UsageError("Error: Unknown device type.")
        if isinstance(device, Vxlan) and device.lower and mtu is not None:
            mtu = min(mtu, device.mtu_limit())
        self._register(device, mtu, attrs)
        if isinstance(device, Vxlan):
            self._ns.layer_of(device.version).vteps[device.port, device.vni] = device
        elif isinstance(device, Ipip):
            self._ns.tunnels.append(device)

    def _check_name(self, name: str) -> None:
        if not name or len(name) > NAME_MAX or "/" in name or name.split() != [name]:
            raise UsageError(f'Error: argument "{name}" is wrong: "name" not a valid ifname')
        if name in (".", ".."):
            raise UsageError(f'Error: argument "{name}" is wrong: "name" not a valid ifname')
        if name in self.by_name:
            raise UsageError(EXISTS)
        if len(self.by_name) >= MAX_DEVICES:
            raise UsageError("RTNETLINK answers: Cannot allocate memory")

    def _register(
        self, device: Device, mtu: int | None, attrs: Mapping[str, object], index: int = 0
    ) -> None:
        if mtu is not None:
            self._check_mtu(device, mtu)
            device.mtu = mtu
        device.txqlen = _int(attrs, "txqlen", device.txqlen)
        self.adopt(device, index)
        self._ns.kernel.invalidate_flows()

    def adopt(self, device: Device, index: int = 0) -> None:
        """Register a device under its name and an index, ``index`` if that is free."""
        taken: set[int] = set()
        if index or self._next_index <= self._highest_index:
            taken = {each.index for each in self.by_name.values()}
        if not index or index in taken:
            while self._next_index in taken:
                self._next_index += 1
            index = self._next_index
            self._next_index += 1
        self._highest_index = max(index, self._highest_index)
        device.index = index
        self.by_name[device.name] = device
        self._ns.sysctl.device_added(device.name)

    def _add_veth(
        self, name: str, mac: bytes, mtu: int | None, attrs: Mapping[str, object]
    ) -> None:
        target = attrs.get("peer_ns")
        other = self._ns if target is None else self._ns.kernel.as_netns(target)
        peer_name = _str(attrs, "peer") or other.link_table.free_name("veth")
        if other is self._ns and peer_name == name:
            raise UsageError(EXISTS)
        other.link_table._check_name(peer_name)
        peer_mac = attrs.get("peer_mac")
        assert peer_mac is None or isinstance(peer_mac, bytes)
        near = Veth(self._ns, name, mac)
        far = Veth(other, peer_name, peer_mac or self._ns.kernel.random_mac())
        near.peer, far.peer = far, near
        if mtu is not None:
            self._check_mtu(near, mtu)
        # veth_newlink registers the peer first.
        other.link_table._register(far, mtu, attrs)
        self._register(near, mtu, attrs)
        near.number_namespaces()

    def free_name(self, stem: str) -> str:
        """The first free name of a stem: veth0, veth1 …"""
        number = 0
        while f"{stem}{number}" in self.by_name:
            number += 1
        return f"{stem}{number}"

    def _make_ipip(self, name: str, attrs: Mapping[str, object]) -> Ipip:
        local, remote = _int(attrs, "local", 0), _int(attrs, "remote", 0)
        if any((each.local, each.remote) == (local, remote) for each in self._ns.tunnels):
            raise UsageError(EXISTS)
        ttl = _int(attrs, "ttl", 0)
        if not 0 <= ttl <= 255:
            raise UsageError(f'Error: argument "{ttl}" is wrong: invalid TTL')
        return Ipip(self._ns, name, local=local, remote=remote, ttl=ttl)

    def _make_vxlan(self, name: str, mac: bytes, attrs: Mapping[str, object]) -> Vxlan:
        vni = _int(attrs, "vni", 0)
        port = _int(attrs, "port", 8472)
        if not 0 <= vni < 1 << 24:
            raise UsageError(f'Error: argument "{vni}" is wrong: invalid id')
        srcport = attrs.get("srcport", (0, 0))
        assert isinstance(srcport, tuple)
        ttl = _int(attrs, "ttl", 0)
        for label, number, most in (
            ("dst port", port, MAX_PORT),
            *(("source port", each, MAX_PORT) for each in srcport),
            ("TTL", ttl, 255),
        ):
            if not 0 <= number <= most:
                raise UsageError(f'Error: argument "{number}" is wrong: invalid {label}')
        if srcport[0] > srcport[1]:
            raise UsageError(INVALID)
        local, remote = _int(attrs, "local", 0), _int(attrs, "remote", 0)
        version = ip_version(local or remote)
        if remote and ip_version(remote) != version:
            raise UsageError("Error: Local and remote address must be from the same family.")
        check_vtep(local)
        check_vtep(remote)
        if (port, vni) in self._ns.layer_of(version).vteps:
            raise UsageError("Error: A VXLAN device with the specified VNI already exists.")
        lower = _str(attrs, "dev")
        if lower:
            self.get(lower)
        device = Vxlan(
            self._ns,
            name,
            mac,
            vni=vni,
            local=local,
            lower=lower,
            port=port,
            learning=bool(attrs.get("learning", True)),
            srcport=srcport,
            ttl=ttl,
            ageing_s=_int(attrs, "ageing_s", AGEING_S),
            version=version,
        )
        device.udp_checksum = bool(attrs.get("udp_checksum"))
        if lower:
            # vxlan_config_apply: the lower device's MTU less the headers.
            device.mtu = device.mtu_limit()
        if remote not in (0, V6):
            device.remote = remote
            device.fdb.entries[ZERO_MAC] = FdbEntry(ZERO_MAC, dst=remote, permanent=True)
        return device

    # -- del -------------------------------------------------------------------------------------

    def delete(self, name: str) -> None:
        """``ip link del``; a veth takes its peer along."""
        device = self.get(name)
        if device.kind in ("lo", "underlay"):
            raise UsageError(NOT_SUPPORTED)
        self.remove(device)

    def remove(self, device: Device) -> None:
        """Remove a device and everything that depends on it."""
        if self.by_name.get(device.name) is not device:
            return
        self.set_up(device, False)
        self._detach(device)
        if device.master is not None:
            device.master.port_del(device)
        device.destroy()
        del self.by_name[device.name]
        self._ns.sysctl.device_removed(device.name)
        self._ns.kernel.invalidate_flows()
        for call in device.on_removed:
            call()

    def _detach(self, device: Device) -> None:
        """Addresses, routes and neighbours go with a device."""
        for layer in self._ns.layers():
            layer.addressing.forget_device(device)
        self._ns.neigh.flush_device(device)

    # -- set -------------------------------------------------------------------------------------

    def set(
        self,
        name: str,
        *,
        up: bool | None,
        mtu: int | None,
        master: str | None,
        mac: bytes | None,
        hairpin: bool | None,
        netns: object,
        new_name: str | None,
        txqlen: int | None,
    ) -> None:
        """``ip link set``; the parts are applied in the order the kernel takes them."""
        device = self.get(name)
        if mtu is not None:
            self._check_mtu(device, mtu)
        if netns is not None:
            self._move(device, self._ns.kernel.as_netns(netns))
            # The other changes are made in its new namespace.
            device.ns.link_table.set(
                device.name,
                up=up,
                mtu=mtu,
                master=master,
                mac=mac,
                hairpin=hairpin,
                netns=None,
                new_name=new_name,
                txqlen=txqlen,
            )
            return
        if mac is not None:
            self._set_mac(device, mac)
        if mtu is not None and mtu != device.mtu:
            device.mtu = mtu
            if isinstance(device, Bridge):
                device.has_fixed_mtu = True
            elif device.master is not None:
                device.master.adjust_mtu()
        if txqlen is not None:
            device.txqlen = txqlen
        if new_name is not None and new_name != device.name:
            self._rename(device, new_name)
        if master is not None:
            self._enslave(device, master)
        if hairpin is not None:
            if device.master is None:
                raise UsageError(NOT_SUPPORTED)
            device.hairpin = hairpin
        if up is not None:
            self.set_up(device, up)
        device.on_change()
        self.update_ipv6(device)
        self._ns.kernel.invalidate_flows()

    @staticmethod
    def _check_mtu(device: Device, mtu: int) -> None:
        if mtu < device.min_mtu:
            raise UsageError("Error: mtu less than device minimum.")
        if mtu > device.max_mtu:
            raise UsageError("Error: mtu greater than device maximum.")
        if isinstance(device, Vxlan) and mtu != device.mtu and mtu > device.mtu_limit():
            raise UsageError(INVALID)

    def _set_mac(self, device: Device, mac: bytes) -> None:
        if not device.ethernet or device.kind == "lo":
            raise UsageError(NOT_SUPPORTED)
        if len(mac) != 6 or mac[0] & 1 or mac == ZERO_MAC:
            raise UsageError("RTNETLINK answers: Cannot assign requested address")
        master = device.master
        self._ns.neigh.flush_device(device)  # neigh_changeaddr
        if isinstance(device, Bridge):
            device.set_mac(mac)
            self._notify(device)
            return
        device.mac = mac
        if master is not None:
            hairpin = device.hairpin
            master.port_del(device)
            master.port_add(device)
            device.hairpin = hairpin
        self._notify(device)

    def _rename(self, device: Device, new_name: str) -> None:
        self._check_name(new_name)
        old = device.name
        master = device.master
        del self.by_name[old]
        device.name = new_name
        self.by_name[new_name] = device
        if master is not None:
            master.ports = {port.name: port for port in master.ports.values()}
        for layer in self._ns.layers():
            layer.addressing.rename_device(old, new_name)
        self._ns.sysctl.device_renamed(old, new_name)

    def _enslave(self, device: Device, master: str) -> None:
        current = device.master
        if not master:
            if current is not None:
                current.port_del(device)
            return
        bridge = self.get(master)
        if not isinstance(bridge, Bridge):
            raise UsageError(NOT_SUPPORTED)
        if current is bridge:
            return
        # br_add_if: no loopback, no bridge in a bridge, nothing without Ethernet.
        if device.kind in ("lo",) or not device.ethernet:
            raise UsageError(INVALID)
        if isinstance(device, Bridge):
            raise UsageError("Error: Can not enslave a bridge to a bridge.")
        if len(bridge.ports) >= MAX_PORTS:
            raise UsageError("RTNETLINK answers: Exchange full")
        if current is not None:
            current.port_del(device)
        bridge.port_add(device)

    def set_up(self, device: Device, up: bool) -> None:
        """Bring a device up or down, and what depends on it."""
        if device.up == up:
            return
        device.up = up
        device.ever_up = device.ever_up or up
        ns = self._ns
        if up:
            ns.addressing.device_up(device)
        else:
            ns.addressing.device_down(device)
            ns.neigh.flush_device(device)
            ns.netfilter.device_gone(device.name)
        if device.master is not None:
            device.master.port_changed()
        device.on_change()
        self.update_ipv6(device)
        ns.kernel.invalidate_flows()
        self._notify(device)

    def supports_ipv6(self, device: Device) -> bool:
        """Report whether a device can have IPv6 addresses."""
        is_disabled = self._ns.sysctl.ipv6_conf(device.name, "disable_ipv6")
        return not is_disabled and device.ethernet and device.mtu >= ipv6.MIN_MTU

    def update_ipv6(self, device: Device) -> None:
        """Apply a change of a device's state, carrier, MTU or settings to IPv6.

        The carrier of a veth's peer, and the carrier and MTU of a bridge, may have changed too.
        """
        if not self._ns.kernel.may_have_ipv6:
            if device.kind == "lo":
                self._update_ipv6(device)
            return
        for end in (device, device.peer if isinstance(device, Veth) else None):
            for each in () if end is None else (end, end.master):
                if each is not None:
                    each.ns.link_table._update_ipv6(each)

    def _update_ipv6(self, device: Device) -> None:
        ns = self._ns
        device.has_ipv6 = device.up and self.supports_ipv6(device)
        if ns.v6 is not None:
            ns.v6.addrconf.update(device)
        elif device.has_ipv6 and device.kind != "lo":
            ns.ipv6()

    def _notify(self, device: Device) -> None:
        """arp_notify: announce the address of a device that is up (inetdev_event)."""
        if device.up and device.arp and self._ns.device_sysctl("arp_notify", device.name):
            self._ns.arp.notify(device)

    def _move(self, device: Device, to: NetNs) -> None:
        """Give a device to another namespace: it goes down and loses addresses and routes."""
        if to is self._ns:
            return
        if device.kind in ("lo", "bridge"):
            raise UsageError("Error: The interface netns is immutable.")
        if device.name in to.link_table.by_name:
            raise UsageError(EXISTS)
        self.set_up(device, False)
        self._detach(device)
        if device.master is not None:
            device.master.port_del(device)
        del self.by_name[device.name]
        self._ns.sysctl.device_removed(device.name)
        device.ns = to
        to.link_table.adopt(device, device.index)
        if isinstance(device, Veth):
            device.number_namespaces()
        self._ns.kernel.invalidate_flows()
