"""Finds nodes that use another CNI configuration than that of the cluster's pod network.

Such a file can be a leftover of another network, or the user's own plugin.  So it is a fault only
if it fails to connect pods, and otherwise a note.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.diagnosis.core.model.finding import Depth, FindingKind, about_machine
from podwire.diagnosis.core.model.obstacle import Breaks, Obstacle, listed, on_node
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.net.addr import Prefix, ip_version, parse_address

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.emulator.host.control.node_state import ForeignCni


def foreign_file_obstacle(node: str, error: str, evidence: Evidence) -> Obstacle | None:
    """Return the harm that a foreign file does on a node; ``error`` is that of a waiting pod."""
    conf = evidence.nodes[node]["foreign_cni"]
    if conf is None:
        return None
    nodes = frozenset([node])
    if conf["missing_plugins"]:
        error = f"/opt/cni/bin/{conf['missing_plugins'][0]} does not exist"
    elif conf["has_network_plugin"]:
        return None  # The findings about the pod network apply.
    if error and conf["is_first"]:
        so = f"new pods cannot start there: {error.removesuffix('.')}"
        return Obstacle(_finding(node, conf, evidence, so), Breaks.NOTHING, nodes)
    for ip in conf["pod_ips"]:
        if peers := _nodes_without_route(ip, evidence) - nodes:
            so = f"a pod has the address {ip}, to which there is no route on {listed(peers)}"
            finding = _finding(node, conf, evidence, so)
            return Obstacle(finding, Breaks.PODS, nodes, peers)
    return None


def note_foreign_files(evidence: Evidence, faulty: set[str]) -> Iterator[Finding]:
    """Yield a note for each node with a foreign file, except the ``faulty`` ones."""
    for node, state in evidence.nodes.items():
        conf = state["foreign_cni"]
        if conf and conf["is_first"] and node not in faulty:
            yield replace(_finding(node, conf, evidence), is_note=True)


def _nodes_without_route(address: str, evidence: Evidence) -> frozenset[str]:
    """Return the nodes that have only their default route for an address outside the pod range."""
    ip = parse_address(address)
    if ip_version(ip) != evidence.version:
        return frozenset()
    if evidence.pod_cidr and ip in Prefix.parse_any(evidence.pod_cidr):
        return frozenset()  # The pod network is responsible for these routes.
    found = set()
    for name, state in evidence.nodes.items():
        if "kubelet" not in state["daemons"]:
            continue
        routes = (each for each in state["namespaces"][0]["routes"] if each["via"])
        prefixes = (Prefix.parse_any(each["dst"]) for each in routes)
        if not any(each.length and ip in each for each in prefixes):
            found.add(name)
    return frozenset(found)


def _finding(node: str, conf: ForeignCni, evidence: Evidence, so: str = "") -> Finding:
    file = conf["file"]
    if conf["is_first"]:
        disable = on_node(node, [("mv", file, f"{file}.disabled")])
        afterwards = ", and then recreate the pods that it has connected" if conf["pod_ips"] else ""
        problem = f"{node}'s first CNI configuration is {file} instead of {evidence.network}'s"
        remedy: str = Remedy(f"If that file is a leftover, disable it{afterwards}", disable)
    else:
        problem = f"{node} still has pods from its former CNI configuration {file}"
        remedy = f"Recreate the pods at {listed(conf['pod_ips'], 'addresses')}."
    return about_machine(
        FindingKind.NO_POD_NETWORK, Depth.CONFIGURATION, node, problem, remedy, so=so
    )
