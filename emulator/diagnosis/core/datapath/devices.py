"""Faults of devices: down, detached, impaired by a qdisc, or with a wrong MTU or neighbour."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.commands import Command
from podwire.emulator.diagnosis.core.families import host_prefix
from podwire.emulator.diagnosis.core.finding import Depth, FindingKind
from podwire.emulator.diagnosis.core.objects import kubectl
from podwire.emulator.diagnosis.core.places import is_in, place_at, place_with

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.diagnosis.core.places import Place
    from podwire.emulator.host.control.node_state import Device, NamespaceState, Neighbour

TUNNELS: Final = ("vxlan", "ipip")
ICMP_NAMES: Final = {4: "ICMP", 6: "ICMPv6"}
TRANSFERS_HANG: Final = "large transfers hang"


def down(place: Place, name: str) -> Finding:
    """Describe a device that is down."""
    device = place.device(name)
    carries = {"vxlan": "the tunnel", "ipip": "the tunnel", "bridge": "the bridge"}
    role = carries.get(device["kind"], "") if device else ""
    cause = f"{place} has {f'{role} {name}'.strip()} down"
    so = "it neither sends nor receives packets there"
    remedy = f"Set it up, then restore its routes: {place.command(f'ip link set {name} up')}"
    if place.pod is not None:
        # The pod's routes went with the device, and only its CNI plugin knows them.
        remedy = (
            f"Recreate the pod, which restores its routes: {kubectl('delete', place.pod, 'pod')}"
        )
    return place.finding(FindingKind.DEVICE_DOWN, Depth.LINK, cause, remedy, so=so)


def host_end(pod: Place, machine: Place) -> Device | None:
    """Return the machine's end of a pod's veth pair."""
    indexes = {each["peer_index"] for each in pod.state["devices"] if each["kind"] == "veth"}
    ends = (each for each in machine.state["devices"] if each["kind"] == "veth")
    return next((each for each in ends if each["index"] in indexes), None)


def detached(pod: Place, evidence: Evidence) -> Finding | None:
    """Return the reason why a pod has no working connection to its node, or None."""
    machine = place_at(evidence, pod.node)
    if pod.pod is None or machine is None:
        return None
    for device in pod.state["devices"]:
        if device["kind"] == "veth" and device["addresses"] and not device["up"]:
            return down(pod, device["name"])
    end = host_end(pod, machine)
    if end is None:
        return None
    name = end["name"]
    if not end["up"]:
        cause = f"{pod} is disconnected: {name}, its veth on {machine}, is down"
        remedy = f"Set it up: {machine.command(f'ip link set {name} up')}"
        return pod.finding(FindingKind.DEVICE_DOWN, Depth.LINK, cause, remedy)
    if bridge := machine.device(end["master"]):
        return None if bridge["up"] else down(machine, bridge["name"])
    if any(route["device"] == name for route in machine.state["routes"]):
        return None
    return _unattached(pod, machine, name, evidence)


def _unattached(pod: Place, machine: Place, veth: str, evidence: Evidence) -> Finding:
    """Describe a pod whose veth is in no bridge and has no route, by what other pods have."""
    assert pod.pod is not None
    address = pod.pod["status"]["podIP"]
    roots = [node["namespaces"][0] for node in evidence.nodes.values()]
    ports = (each for root in (machine.state, *roots) for each in root["devices"])
    bridge = next((each["master"] for each in ports if each["master"]), "")
    gateways = {route["via"] for route in pod.state["routes"] if route["via"]}
    # A routed pod has a host address, and a bridged one shares a subnet with its gateway.
    is_routed = any(host_prefix(address) in each["addresses"] for each in pod.state["devices"])
    if is_routed or not gateways:
        holes = (route for route in machine.state["routes"] if route["type"] == "blackhole")
        hole = next((route["dst"] for route in holes if is_in(address, route["dst"])), "")
        effect = f"the blackhole route of its block {hole} takes" if hole else "nothing delivers"
        cause = f"{machine} has lost the route to {pod} ({address})"
        so = f"{effect} its packets"
        remedy = f"Restore it: {machine.command(f'ip route add {address} dev {veth}')}"
        return pod.finding(FindingKind.POD_ROUTE_MISSING, Depth.KERNEL, cause, remedy, so=so)
    if bridge and machine.device(bridge):
        cause = (
            f"{pod} is attached to nothing: its veth {veth} is not in {machine}'s bridge {bridge}"
        )
        remedy = f"Attach it: {machine.command(f'ip link set {veth} master {bridge}')}"
        if any(each["hairpin"] for root in roots for each in root["devices"]):
            line = f"brctl hairpin {bridge} {veth} on"
            remedy += f"; and restore hairpin mode: {machine.command(line)}"
        return pod.finding(FindingKind.POD_DETACHED, Depth.KERNEL, cause, remedy)
    cause = f"{machine}'s bridge {bridge}".strip() + " is gone"
    so = "its pods are attached to nothing"
    selector = f"spec.nodeName={pod.pod['spec']['nodeName']}"
    show = Command("kubectl get pods -A --field-selector", (selector,))
    remedy = (
        f"Recreate the node's pods, which also recreates the bridge; they are listed by: {show}"
    )
    return machine.finding(FindingKind.BRIDGE_MISSING, Depth.KERNEL, cause, remedy, so=so)


def hairpin_off(pod: Place, evidence: Evidence) -> Finding | None:
    """Describe a pod whose bridge port does not send frames back to it, or return None."""
    machine = place_at(evidence, pod.node)
    end = host_end(pod, machine) if machine else None
    if machine is None or end is None or not end["master"] or end["hairpin"]:
        return None
    cause = (
        f"Hairpin mode is off on {end['name']}, the port of {pod} in {machine}'s bridge "
        f"{end['master']}"
    )
    so = "the pod cannot reach itself through a Service"
    line = f"brctl hairpin {end['master']} {end['name']} on"
    remedy = f"Switch it on: {machine.command(line)}"
    return pod.finding(FindingKind.HAIRPIN_OFF, Depth.KERNEL, cause, remedy, so=so)


def qdisc(place: Place, device: Device) -> Finding | None:
    """Describe the qdisc that impairs a device, or return None."""
    if not device["qdisc_effect"]:
        return None
    name = device["name"]
    cause = f"A qdisc that tc added to {name} of {place} {device['qdisc_effect']}"
    remedy = f"Remove it: {place.command(f'tc qdisc del dev {name} root')}"
    return place.finding(FindingKind.QDISC, Depth.LINK, cause, remedy)


def wrong_neighbour(place: Place, entry: Neighbour, evidence: Evidence) -> Finding | None:
    """Describe an ARP entry whose MAC address is not that of the address's owner, or None."""
    owner, ip, name = place_with(evidence, entry["ip"]), entry["ip"], entry["device"]
    if owner is None or not entry["mac"]:
        return None
    real = owner.devices_with(ip)[0]
    # A machine may answer for any of its addresses, and for those of its pods.
    machine = place_at(evidence, owner.node) or owner
    answering = [each for each in machine.state["devices"] if each["kind"] != "vxlan"]
    if entry["mac"] in (real["mac"], *(each["mac"] for each in answering)):
        return None
    state = "permanent" if entry["state"] == "PERMANENT" else "stale"
    table = "ARP" if place.version == 4 else "neighbor"
    cause = (
        f"{place} has a {state} {table} entry with the wrong MAC address {entry['mac']} for "
        f"{owner} ({ip}), which has {real['mac']}"
    )
    line, verb = f"ip neigh del {ip} dev {name}", "Delete"
    if real["kind"] == "vxlan":
        line, verb = f"ip neigh replace {ip} lladdr {real['mac']} dev {name}", "Correct"
    remedy = f"{verb} the entry: {place.command(line)}"
    return place.finding(FindingKind.WRONG_NEIGHBOUR, Depth.KERNEL, cause, remedy, owner.node)


def usual_mtus(evidence: Evidence) -> dict[str, int]:
    """Return the MTU that most machines have on each device that carries pods' packets."""
    found: dict[str, list[int]] = {}
    for node in evidence.nodes.values():
        for device in carriers(node["namespaces"][0]):
            found.setdefault(device["name"], []).append(device["mtu"])
    # Of equally common MTUs, the largest wins.
    return {name: Counter(sorted(mtus)[::-1]).most_common()[0][0] for name, mtus in found.items()}


def higher_tunnel_mtu(place: Place, tunnel: Device, evidence: Evidence) -> int:
    """Return the MTU to which a tunnel should be raised; 0 if it should not or cannot be."""
    name, mtu = tunnel["name"], tunnel["mtu"]
    if not place.is_machine:
        return 0
    mismatches = evidence.nodes[place.node]["mismatches"]
    wanted = (int(e["wanted"]) for e in mismatches if (e["aspect"], e["subject"]) == ("mtu", name))
    intended = next(wanted, 0) or usual_mtus(evidence).get(name, 0)
    possible = min(intended, tunnel.get("mtu_limit", intended))
    return possible if possible > mtu else 0


def with_icmp_allowed(remedy: str, version: int, command: Command) -> str:
    """Add the command that unblocks ICMP errors to the remedy for an MTU, which may be ""."""
    start = f"{remedy}; and let" if remedy else "Let"
    return f"{start} {ICMP_NAMES[version]} pass: {command}"


def carriers(root: NamespaceState) -> list[Device]:
    """Return a machine's NIC, tunnels and bridges that are in use."""
    used = {route["device"] for route in root["routes"]}
    masters = {each["master"] for each in root["devices"]}

    def carries(device: Device) -> bool:
        if device["kind"] == "bridge":
            return device["name"] in masters
        return device["kind"] in (*TUNNELS, "underlay") and device["name"] in used

    return [*filter(carries, root["devices"])]


def unequal_mtu(place: Place, device: Device, usual: int) -> Finding:
    """Describe a device whose MTU differs from that of the other machines."""
    name, mtu = device["name"], device["mtu"]
    cause = f"{place}'s {name} has MTU {mtu} and the other machines have {usual}"
    so = f"packets over {min(mtu, usual)} bytes can be lost while small ones pass"
    remedy = f"Make the MTUs equal: {place.command(f'ip link set {name} mtu {usual}')}"
    if usual > (limit := device.get("mtu_limit", usual)):
        remedy = f"First raise the MTU of {place}'s uplink, which limits {name} to {limit}."
    return place.finding(FindingKind.MTU, Depth.KERNEL, cause, remedy, so=so)
