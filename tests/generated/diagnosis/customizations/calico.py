"""Calico's peerings, filters and pools."""

from __future__ import annotations

import ipaddress
import itertools
from typing import TYPE_CHECKING, Final

from tests.generated.diagnosis.changes.change import ABSENT, kubectl, nested, patch, recreate, word
from tests.generated.diagnosis.clients import Flow
from tests.generated.diagnosis.customizations.customization import (
    Customization,
    deletion,
    edit,
    fault,
    lost_label,
    mixed_edit,
    namespace,
    node,
)
from tests.generated.diagnosis.shapes import (
    CALICO,
    NODES,
    labeled,
    manifest,
    reference,
    server,
    service,
)

if TYPE_CHECKING:
    from random import Random

    from tests.generated.diagnosis.changes.change import Change
    from tests.generated.diagnosis.shapes import Object
    from tests.generated.diagnosis.survey import Survey

# The routes of the mesh outlast a graceful restart of 120 s.
_MESH_GONE_S: Final = 135
_CLUSTER_ID: Final = "projectcalico.org/RouteReflectorClusterID"
_HALF_BLOCK: Final = 32
_EXTRA_POOL: Final = "10.77.0.0/20"


def _without_mesh(**spec: object) -> Object:
    return manifest(CALICO, "BGPConfiguration", "default", {"nodeToNodeMeshEnabled": False, **spec})


def route_reflector(rng: Random, _: Survey) -> Customization:
    """Replace the mesh by a route reflector, which a label selects."""
    name = rng.choice(NODES)
    key, value = rng.choice((("bgp-role", "hub"), ("node-role.kubernetes.io/master", "")))
    selector = f"{key} == '{value}'" if value else f"has({key})"
    spec = {"nodeSelector": "all()", "peerSelector": selector}
    peer = manifest(CALICO, "BGPPeer", "to-hubs", spec)

    def faults(_: Survey) -> list[Change]:
        other = rng.choice([each for each in NODES if each != name])
        lost = lost_label(node(name), key)
        renamed = labeled(node(name), {key: None, "node-role.kubernetes.io/control-plane": ""})
        return [
            lost,
            fault("Node label renamed", patch(renamed, renamed), *lost.namings),
            fault(
                "cluster ID removed",
                kubectl("annotate", node(name), f"{_CLUSTER_ID}-"),
                (word(name), r"cluster ?ID"),
            ),
            edit(peer, "peerSelector", "has(bgp-rule)", "peerSelector|bgp-rule"),
            edit(peer, "nodeSelector", f"kubernetes.io/hostname == '{other}'", "nodeSelector"),
            mixed_edit(peer, "peerSelector", "has(hub)", "peerSelector", {"keepaliveTime": "20s"}),
            deletion(peer, (r"\bno BGPPeer",)),
        ]

    reflector = labeled(
        labeled(node(name), {key: value}), {_CLUSTER_ID: "244.0.0.1"}, "annotations"
    )
    return Customization(faults, [peer, _without_mesh()], [reflector], settle_s=_MESH_GONE_S)


def explicit_peers(rng: Random, survey: Survey) -> Customization:
    """Replace the mesh by a BGPPeer for each pair of nodes, in another AS."""
    as_number = 64600
    peers = []
    for own, other in itertools.combinations(NODES, 2):
        spec = {
            "node": own,
            "peerIP": survey.node_address(other),
            "asNumber": as_number,
        }
        peers.append(manifest(CALICO, "BGPPeer", f"link-{own[-1]}{other[-1]}", spec))

    def faults(_: Survey) -> list[Change]:
        peer = rng.choice(peers)
        own = peer["spec"]["node"]
        wrong_address = str(ipaddress.ip_address(peer["spec"]["peerIP"]) + 16)
        renumber = kubectl("annotate", node(own), "projectcalico.org/ASNumber=64601")
        return [
            edit(peer, "asNumber", 64060, word(64060)),
            edit(peer, "peerIP", wrong_address, word(wrong_address)),
            edit(peer, "node", f"{own}0", word(f"{own}0")),
            mixed_edit(peer, "asNumber", 64060, word(64060), {"keepaliveTime": "20s"}),
            fault("Node AS number", renumber, (word(own), word(64601))),
            deletion(peer, (word(own), r"\bno BGPPeer")),
        ]

    objects = [*peers, _without_mesh(asNumber=as_number)]
    return Customization(faults, objects, settle_s=_MESH_GONE_S)


def bgp_filter(_: Random, survey: Survey) -> Customization:
    """Export only the ranges of pods and load balancers."""
    version = survey.shape.versions[0]
    field = f"exportV{version}"
    ranges = [survey.all("IPPool")[0]["spec"]["cidr"]]
    ranges += [_EXTRA_POOL, "198.51.100.0/24"] if version == 4 else []
    rules = [{"action": "Accept", "matchOperator": "In", "cidr": each} for each in ranges]
    obj = manifest(CALICO, "BGPFilter", "own-ranges", {field: [*rules, {"action": "Reject"}]})

    def faults(_: Survey) -> list[Change]:
        typo = "192.186.0.0/16" if version == 4 else "fd00:10:224::/56"
        unused = "198.18.0.0/15" if version == 4 else "2001:db8:18::/48"
        good = {f"importV{version}": [{"action": "Reject", "matchOperator": "In", "cidr": unused}]}
        return [
            edit(obj, f"{field}/0/cidr", typo, ""),
            edit(obj, f"{field}/0/matchOperator", "Equal", ""),
            edit(obj, f"{field}/0/action", "Reject", ""),
            edit(obj, f"{field}/0", None, ""),
            mixed_edit(obj, f"{field}/0/cidr", typo, "export", good),
        ]

    filters = {"filters": ["own-ranges"]}
    if survey.shape.has_racks:
        names = [each["metadata"]["name"] for each in survey.all("BGPPeer", CALICO)]
        patches = [manifest(CALICO, "BGPPeer", name, filters) for name in names]
        return Customization(faults, [obj], patches)
    spec = {"nodeSelector": "all()", "peerSelector": "all()", **filters}
    objects = [obj, manifest(CALICO, "BGPPeer", "all-nodes", spec), _without_mesh()]
    return Customization(faults, objects, settle_s=_MESH_GONE_S)


def shared_as(rng: Random, survey: Survey) -> Customization:
    """Put all nodes into one AS, so that they reject each other's routes and use their routers."""
    nodes = [
        labeled(node(e), {"projectcalico.org/ASNumber": "64900"}, "annotations") for e in NODES
    ]

    def faults(_: Survey) -> list[Change]:
        # The blackhole route of a block's node hides an address that another node has borrowed.
        (front,) = survey.place("front").addresses(4)
        borrowed = ipaddress.ip_address(int(ipaddress.ip_address(front)) ^ _HALF_BLOCK)
        annotations = {"cni.projectcalico.org/ipAddrs": f'["{borrowed}"]'}
        workload = reference("apps/v1", "Deployment", rng.choice(("shop-a", "shop-b")))
        command = patch(workload, nested("spec.template.metadata.annotations", annotations))
        return [fault("borrowed address", command, ("reject", "AS_PATH", "local AS"))]

    return Customization(faults, patches=nodes, settle_s=_MESH_GONE_S)


def ip_pool(_: Random, survey: Survey) -> Customization:
    """Give the pods of one namespace their addresses from a second pool."""
    default = survey.get("IPPool", "default-ipv4-ippool")["spec"]
    spec = {key: default[key] for key in ("ipipMode", "vxlanMode", "natOutgoing")}
    spec |= {"cidr": _EXTRA_POOL, "nodeSelector": "!all()"}
    pool = manifest(CALICO, "IPPool", "finance-range", spec)
    annotation = "cni.projectcalico.org/ipv4pools"
    finance = labeled(namespace("finance"), {annotation: '["finance-range"]'}, "annotations")

    def faults(_: Survey) -> list[Change]:
        restart = [f"{recreate('ledger')} -n finance"]
        typo = labeled(finance, {annotation: '["finance-rnage"]'}, "annotations")
        unrouted = edit(pool, "disableBGPExport", True, "disableBGPExport")
        if not survey.shape.has_bgp:
            unrouted = edit(pool, "vxlanMode", "Never", "vxlanMode")
        return [
            unrouted,
            edit(pool, "disabled", True, "disabled", restart),
            edit(pool, "allowedUses", ["Tunnel"], "allowedUses", restart),
            fault("pool annotation", patch(typo, typo), (word("finance-rnage"),), then=restart),
            fault(
                "IPPool deleted",
                kubectl("delete", pool),
                (word("finance-range"), ABSENT),
                then=restart,
            ),
        ]

    objects = [pool, finance, *server("ledger", "node-2", "finance"), service("ledger", "finance")]
    wanted = [
        Flow("front", "name", "ledger.finance", 4, server="ledger"),
        Flow("batch", "cluster-ip", "ledger", 4, server="ledger"),
    ]
    return Customization(faults, objects, wanted=wanted)
