"""A packet that ends at a router or on a link is explained by that link, or by a route.

    node-0 --a-- r1 --b-- r2 --c-- r3 --d-- node-1

Link N has the subnet 10.0.N.0/24; its left end has the address 1, and its right end 2.
"""

from __future__ import annotations

import pytest

from podwire.diagnosis.core.explainers.fabric_losses import explain_in_fabric
from podwire.diagnosis.core.model.attempt import Client
from podwire.diagnosis.core.model.finding import Depth, FindingKind, about_machine
from podwire.diagnosis.core.model.obstacle import Breaks, Obstacle
from podwire.diagnosis.core.obstacles.fabric import Fabric
from podwire.emulator.kube.client.announcements import ANNOUNCED, ANNOUNCEMENT, Announcement
from podwire.emulator.net.addr import Prefix, parse_ip
from podwire.emulator.net.topology import Machine, Segment, Topology
from tests.support.diagnosis import evidence as build
from tests.support.diagnosis.evidence import route
from tests.support.diagnosis.packets import (
    CLIENT,
    CLIENT_POD,
    SERVICE_IP,
    WEB_IP,
    WEB_POD,
    attempt,
    changed,
    drop,
    header,
    lost,
    step,
)

CHAIN = ("node-0", "r1", "r2", "r3", "node-1")
LINKS = "abcd"
FAR_NODE = "10.0.3.2"
BALANCER = "192.0.2.1"


def topology(static, loss, floating):
    machines = []
    for index, name in enumerate(CHAIN):
        nics = []
        if index > 0:
            nics.append(build.interface(f"10.0.{index - 1}.2/24", "left", LINKS[index - 1]))
        if index < len(LINKS):
            nics.append(build.interface(f"10.0.{index}.1/24", "right", LINKS[index]))
        kind = "router" if name.startswith("r") else "node"
        machines.append(Machine(name, kind, (*nics,), speaks_bgp=name not in static))
    machines.append(Machine("island", "client", (build.interface("10.0.4.1/24", "eth0", "e"),)))
    segments = []
    for index, name in enumerate(f"{LINKS}e"):
        prefixes = (Prefix.parse_any(f"10.0.{index}.0/24"),)
        segments.append(Segment(name, prefixes, loss=loss if name == "b" else 0))
    return Topology((*machines,), (*segments,), floating=floating)


def explain(
    steps,
    to=FAR_NODE,
    *,
    routes=None,
    obstacles=(),
    static=(),
    loss=0,
    floating=(),
    objects=(),
    states=None,
    **fields,
):
    """Explain a packet for the address ``to``; ``routes`` and ``states`` are by machine."""
    nodes = []
    for name in CHAIN:
        root = {"devices": [], "assigned": [], "routes": (routes or {}).get(name, [])}
        nodes.append(build.node(name, root=root, **(states or {}).get(name, {})))
    evidence = build.cluster(
        *nodes, objects=[WEB_POD, *objects], topology=topology(static, loss, floating)
    )
    fabric = Fabric(evidence)
    fabric.add(obstacles)
    failed = lost(*changed(steps, header=header(dst=to)), address=to)
    return explain_in_fabric(attempt(failed, **fields), fabric)


def on(name, event="receive", **fields):
    return step((name, "root"), event, **fields)


def dropped(name, reason, **fields):
    return [on("node-0", "sent"), drop((name, "root"), reason, **fields)]


def obstacle(*ends, kind=FindingKind.LINK_CUT, depth=Depth.LINK, **fields):
    """Return a fault whose cause lists its one or two ``ends``."""
    finding = about_machine(kind, depth, ends[0], " ".join(ends), "Repair it")
    breaks = Breaks.EVERYTHING if depth <= Depth.LINK else Breaks.ROUTES
    return Obstacle(finding, breaks, frozenset(ends[:1]), frozenset(ends[1:]), **fields)


def session_down(*ends):
    return obstacle(*ends, kind=FindingKind.SESSION_DOWN, depth=Depth.SESSION)


def problem_of(finding):
    return finding and finding.problem


# Links

TO_R2 = route("10.0.3.0/24", "10.0.1.2", "right")


def leaving_r1(end, chosen=TO_R2):
    return [
        on("r1", "route", route=route("::/0")),
        on("r1", "route", route=chosen, detail="2"),
        end,
    ]


@pytest.mark.parametrize(
    "end",
    [
        on("r1", "transmit"),
        drop(("r1", "root"), "link_broken"),
        drop(("r1", "root"), "device_down"),
    ],
)
def test_a_packet_is_lost_to_the_fault_of_the_link_that_its_last_route_chose(end):
    faults = [obstacle("node-0", "r1"), obstacle("r1", "r2")]
    assert problem_of(explain(leaving_r1(end), obstacles=faults)) == "r1 r2"
    assert explain(leaving_r1(end), obstacles=faults[:1]) is None


@pytest.mark.parametrize(
    "steps",
    [
        [on("r1", "transmit")],
        [on("r2", "route", route=TO_R2), on("r1", "transmit")],
        [on("r1", "route", route=TO_R2), on("r1", "transmit", direction="reply")],
        leaving_r1(on("r1", "transmit"), TO_R2 | {"device": "tunl0"}),
        [on("node-0", "route", route=route("0.0.0.0/0", "10.0.0.9", "right"))],
    ],
)
def test_a_packet_that_was_not_routed_to_a_link_of_the_fabric_is_left_to_other_layers(steps):
    assert explain(steps, obstacles=[obstacle("r1", "r2")]) is None


def test_a_packet_that_ends_in_a_pod_is_left_to_other_layers():
    chosen = route("0.0.0.0/0", "10.0.0.2", "right")
    steps = [on("node-0", "route", route=chosen), step(CLIENT, "route", route=chosen)]
    states = {"node-0": {"pods": [build.pod_namespace(CLIENT_POD)]}}
    assert explain(steps, obstacles=[obstacle("node-0", "r1")], states=states) is None


@pytest.mark.parametrize(
    ("end", "is_blamed"),
    [
        (drop(("r1", "root"), "link_broken", origin="cluster-file"), True),
        (drop(("r1", "root"), "neigh_failed"), True),
        (on("r1", "neigh"), True),
        (on("r1", "neigh", origin="link-fault"), False),
        (on("r1", "transmit"), False),
    ],
)
def test_the_loss_of_the_cluster_file_is_blamed_for_its_drops_and_for_lost_arp(end, is_blamed):
    expected = "The cluster file makes the link between r1 and r2 lose 2.5 % of packets."
    finding = explain(leaving_r1(end), loss=2.5)
    assert (finding and finding.cause) == (expected if is_blamed else None)
    assert explain(leaving_r1(end)) is None


def test_the_loss_of_a_link_states_how_many_probes_it_took():
    finding = explain(leaving_r1(on("r1", "neigh")), loss=30, sent=8, lost=2)
    assert (finding.kind, finding.node, finding.peer) == (FindingKind.LINK_LOSS, "r1", "r2")
    assert finding.consequence == "2 of 8 probes were lost"


def test_a_route_whose_gateway_does_not_exist_is_removed():
    finding = explain(leaving_r1(on("r1", "neigh"), TO_R2 | {"via": "10.0.1.9"}))
    text = "10.0.3.0/24 via 10.0.1.9 dev right"
    assert finding.cause == f"r1's route '{text}' leads to no machine on that link."
    assert finding.remedy == f"Correct or remove it: podwire exec r1 -- ip route del {text}"


CONNECTED = leaving_r1(on("r1", "neigh"), route("10.0.1.0/24", device="right", protocol="kernel"))


def test_an_address_on_a_link_that_nothing_has_is_unused():
    finding = explain(CONNECTED, "10.0.1.9")
    assert finding.cause == "No machine has the address 10.0.1.9, so r1 cannot deliver to it."
    assert explain(CONNECTED, FAR_NODE) is None
    assert problem_of(explain(CONNECTED, "10.0.1.2", obstacles=[obstacle("r1", "r2")])) == "r1 r2"


# Routes that discard packets


@pytest.mark.parametrize(
    ("reason", "kind"),
    [("blackhole", "blackhole"), ("unreachable", "unreachable"), ("prohibited", "prohibit")],
)
def test_a_route_of_a_router_that_discards_packets_is_named(reason, kind):
    discarding = [route("10.0.3.0/24", device="", type=kind)]
    routes = {"r1": discarding, "node-0": discarding}
    finding = explain(dropped("r1", reason), routes=routes)
    assert finding.kind == FindingKind.STRAY_ROUTE
    assert finding.problem == (
        f"r1's route '{kind} 10.0.3.0/24' discards the packets for these addresses"
    )
    assert explain(dropped("node-0", reason), routes=routes) is None
    assert explain(dropped("r1", "martian"), routes=routes) is None
    assert explain(dropped("r1", reason)) is None


@pytest.mark.parametrize(
    ("to", "prefix", "client"),
    [(FAR_NODE, "10.0.3.0/24", "birdc"), ("fd00::1", "fd00::/64", "birdc6")],
)
def test_a_discarding_route_from_bgp_is_looked_up_in_bird(to, prefix, client):
    routes = {"r1": [route(prefix, type="blackhole", protocol="bird")]}
    remedy = explain(dropped("r1", "blackhole"), to, routes=routes).remedy
    assert remedy.endswith(f"learned it: podwire exec r1 -- {client} show route {prefix} all")


# Loops


def circling(*names, **fields):
    steps = [on(name, detail=str(hop)) for hop, name in enumerate(names)]
    noise = [step(("node-0", "cni-client"), "receive"), on("node-1", "route")]
    return changed([*steps, *noise, drop((names[-1], "root"), "ttl_expired")], **fields)


LOOP = circling("node-0", "r1", "r2", "r1")
BACK_TO_R1 = route("10.0.0.0/8", "10.0.1.1", "left")
DELETION = "ip route del 10.0.0.0/8 via 10.0.1.1 dev left"


def test_a_loop_is_blamed_on_the_static_route_that_leads_away_from_the_target():
    finding = explain(LOOP, routes={"r1": [TO_R2], "r2": [BACK_TO_R1]})
    assert (finding.kind, finding.node) == (FindingKind.ROUTING_LOOP, "r2")
    assert finding.cause == (
        "Packets for 10.0.3.0/24 (node-1) circle between r1 and r2 until their TTL expires: "
        "r2 has the route '10.0.0.0/8 via 10.0.1.1 dev left'."
    )
    assert finding.remedy == f"Correct the route: podwire exec r2 -- {DELETION}"


@pytest.mark.parametrize(
    ("wrong", "prefix"),
    [(BACK_TO_R1, "10.0.3.0/24"), (BACK_TO_R1 | {"dst": "10.0.3.0/30"}, "10.0.3.0/30")],
)
def test_a_router_without_bgp_gets_the_right_route_in_place_of_the_wrong_one(wrong, prefix):
    remedy = explain(LOOP, routes={"r2": [wrong]}, static=["r2"]).remedy
    assert remedy.endswith(f"r2 -- ip route replace {prefix} via 10.0.2.2")


@pytest.mark.parametrize(
    ("to", "routes"),
    [
        ("10.0.2.2", {"r2": [BACK_TO_R1]}),
        ("10.9.9.9", {"r2": [BACK_TO_R1]}),
        (FAR_NODE, {"r1": [TO_R2], "r2": [BACK_TO_R1 | {"protocol": "bird"}]}),
    ],
)
def test_a_static_route_is_deleted_if_no_other_gateway_is_known_to_be_right(to, routes):
    assert " -- ip route del " in explain(LOOP, to, routes=routes, static=["r1", "r2"]).remedy


def test_a_loop_without_a_static_route_of_a_router_suggests_a_comparison():
    of_bird = {"r2": [BACK_TO_R1 | {"protocol": "bird"}]}
    comparison = "Compare their routes, as in: podwire exec r2 -- ip route"
    assert explain(LOOP, routes=of_bird).remedy == comparison
    assert explain(LOOP).problem.endswith("until their TTL expires")
    with_node = explain(circling("r1", "node-0", "r1"), routes={"node-0": [BACK_TO_R1]})
    assert with_node.remedy == comparison.replace("r2", "r1")


def test_only_the_last_lap_is_the_loop():
    finding = explain(circling("r2", "r1", "r2", "r3", "r2"), "10.9.9.9")
    assert finding.problem.startswith("Packets for 10.9.9.9 circle between r2 and r3 ")


def test_a_low_ttl_and_a_loop_of_nodes_are_left_to_other_layers():
    assert explain(circling("r1", "r2", "r3")) is None
    assert explain(circling("node-0", "node-1", "node-0")) is None


def test_a_loop_for_a_service_is_the_fault_of_a_node_that_takes_part():
    objects = [build.service("web")]
    assert explain(circling("r1", "node-0", "r1"), SERVICE_IP, objects=objects) is None
    assert explain(LOOP, SERVICE_IP, objects=objects).kind == FindingKind.ROUTING_LOOP


def test_the_loss_of_a_reply_says_that_the_request_arrives():
    prefix = "The request arrives, but its reply does not: "
    assert explain(changed(LOOP, direction="reply")).cause.startswith(f"{prefix}packets for")
    assert explain(changed(NO_ROUTE, direction="reply")).cause.startswith(f"{prefix}r1 has no")
    assert explain(circling("r1", "r2", direction="reply")) is None


# Missing routes

NO_ROUTE = dropped("r1", "no_route")
KNOWS_PODS = {"r3": [route("10.0.0.0/24"), route("10.244.9.0/24")]}


def test_a_route_that_bgp_should_bring_is_looked_up_in_bird():
    finding = explain(NO_ROUTE)
    assert (finding.kind, finding.node, finding.peer) == (FindingKind.ROUTE_MISSING, "r1", "node-1")
    assert finding.cause == "r1 has no route to 10.0.3.0/24 (node-1)."
    assert finding.remedy.endswith("announce: podwire exec r1 -- birdc show route all")


def test_a_machine_that_no_link_leads_to_needs_a_link():
    finding = explain(NO_ROUTE, "10.0.4.1")
    assert finding.problem.endswith("(island): no links through routers lead there")
    assert finding.remedy.startswith("Connect them")


@pytest.mark.parametrize(
    ("informed", "added"), [(["r3"], [("r1", 1), ("r2", 2)]), (["r1", "r2", "r3"], [("r1", 1)])]
)
def test_behind_a_router_without_bgp_each_router_that_lacks_the_route_gets_it(informed, added):
    routes = {name: [route("10.0.3.0/24")] for name in informed}
    finding = explain(NO_ROUTE, routes=routes, static=["r2", "r3"])
    assert finding.problem.endswith(
        "; r2 has 'bgp: false', and neither learns nor announces routes"
    )
    commands = [
        f"podwire exec {name} -- ip route add 10.0.3.0/24 via 10.0.{link}.2" for name, link in added
    ]
    assert finding.remedy == f"Add the route: {' && '.join(commands)}"


@pytest.mark.parametrize(
    ("faults", "to", "cause"),
    [
        ([obstacle("r2", "r3")], FAR_NODE, "r2 r3"),
        ([session_down("r1", "r2")], FAR_NODE, "r1 r2"),
        ([obstacle("r3", "node-1", segment="d")], FAR_NODE, "r3 node-1"),
        ([obstacle("node-1", "r3", segment="d")], FAR_NODE, None),
        ([obstacle("r3", "island", segment="e")], FAR_NODE, None),
        ([session_down("node-1", "r3")], FAR_NODE, None),
        ([session_down("node-1", "r3")], WEB_IP, "node-1 r3"),
        ([obstacle("node-0", "r1")], "10.0.0.1", None),
    ],
)
def test_a_missing_route_is_blamed_on_what_separates_the_router_from_its_origin(faults, to, cause):
    finding = explain(NO_ROUTE, to, obstacles=faults, routes=KNOWS_PODS)
    assert finding.problem.startswith(cause or "r1 has no route")


@pytest.mark.parametrize(
    ("subnets", "prefix"),
    [
        (["10.244.1.1-10.244.1.9", "10.244.2.0/24", "10.244.1.0/26"], "10.244.1.0/26"),
        ([], "10.244.1.5/32"),
    ],
)
def test_a_pod_behind_routers_needs_a_tunnel_or_bgp(subnets, prefix):
    finding = explain(NO_ROUTE, WEB_IP, routes=KNOWS_PODS, states={"node-1": {"subnets": subnets}})
    assert finding.problem.startswith(
        f"r1 has no route to {prefix} (the pods of node-1): nodes send"
    )
    assert finding.remedy.startswith("Use a tunnel")


POD_ROUTE = {"node-0": [route("10.244.1.0/24")]}


@pytest.mark.parametrize(
    ("sender", "fields", "is_blamed"),
    [
        ("node-0", {}, False),
        (
            "node-0",
            {"routes": {"node-0": [route("0.0.0.0/0")], "r3": [route("10.0.0.0/8")]}},
            False,
        ),
        ("node-0", {"routes": POD_ROUTE}, True),
        ("node-0", {"states": {"node-0": {"misconfigurations": [{}]}}}, True),
        ("silent", {}, True),
        ("node-0", {"routes": POD_ROUTE, "client": Client("island", "island", "10.0.4.1")}, False),
        ("r2", {"routes": {}, "states": {"r2": {"misconfigurations": [{}]}}}, False),
    ],
)
def test_routers_that_know_no_pods_are_blamed_only_if_a_node_means_to_use_them(
    sender, fields, is_blamed
):
    finding = explain([on(sender, "sent"), NO_ROUTE[-1]], WEB_IP, **fields)
    assert (finding is not None) == is_blamed


@pytest.mark.parametrize(
    ("to", "cause"),
    [
        ("10.244.7.7", "No pod has the address 10.244.7.7, which is in the pod range"),
        ("10.9.9.9", "No machine has the address 10.9.9.9, so r1 cannot deliver to it."),
    ],
)
def test_no_route_is_expected_for_an_address_that_nothing_has(to, cause):
    finding = explain(NO_ROUTE, to)
    assert finding.cause.startswith(cause)
    assert finding.cause.endswith(".")


# The addresses of Services


def balancer(condition=None, facts=None, *, address=BALANCER, endpoints=(WEB_POD,), **spec):
    conditions = [{"type": ANNOUNCED, "message": "", **condition}] if condition else []
    status = {"loadBalancer": {"ingress": [{"ip": address}]}, "conditions": conditions}
    metadata = {"annotations": {ANNOUNCEMENT: Announcement(**facts or {}).annotation("")}}
    service = build.service("web", type="LoadBalancer", status=status, metadata=metadata, **spec)
    return [service, build.endpoint_slice("web", map(build.endpoint, endpoints))]


def test_a_route_to_a_service_is_missing_on_one_router_or_announced_to_none():
    problem = "r1 has no route to Service web's address 192.0.2.1"
    nowhere = explain(NO_ROUTE, BALANCER, objects=balancer())
    assert (nowhere.kind, nowhere.cause) == (FindingKind.NOT_ANNOUNCED, f"{problem}.")
    routes = {name: [route(f"{BALANCER}/32")] for name in ("r1", "r3")}
    here = explain(NO_ROUTE, BALANCER, objects=balancer(), routes=routes)
    assert (here.kind, here.cause) == (FindingKind.ROUTE_MISSING, f"{problem}, unlike r3.")


def test_a_cluster_ip_is_not_expected_on_routers():
    assert explain(NO_ROUTE, SERVICE_IP, objects=balancer()) is None


def test_a_service_without_endpoints_is_not_announced_for_that_reason():
    objects = balancer(endpoints=(), selector={"app": "nothing"})
    finding = explain(NO_ROUTE, BALANCER, objects=objects)
    assert finding.kind == FindingKind.SELECTOR_MISMATCH


def test_an_unanswered_address_on_a_link_can_be_that_of_a_service():
    finding = explain(CONNECTED, "10.0.1.9", objects=balancer(address="10.0.1.9"))
    assert finding.kind == FindingKind.NOT_ANNOUNCED


NO_SESSION = {"status": "False", "reason": "NoSession"}
BOTH_SESSIONS = [session_down("node-0", "r1"), session_down("node-1", "r3")]
SPEAKER = obstacle("node-1", kind=FindingKind.DAEMON_CRASHED, depth=Depth.DAEMON, daemon="speaker")


@pytest.mark.parametrize(
    ("objects", "faults", "cause"),
    [
        (balancer(), BOTH_SESSIONS, "node-0 r1"),
        (balancer(), BOTH_SESSIONS[1:], None),
        (balancer(externalTrafficPolicy="Local"), BOTH_SESSIONS, "node-1 r3"),
        (balancer({"status": "False", "reason": "NoPool"}), BOTH_SESSIONS, None),
        (balancer(NO_SESSION), BOTH_SESSIONS[1:], "node-1 r3"),
        (balancer(NO_SESSION), [session_down("r2", "r3"), obstacle("node-1", "r3")], "node-1 r3"),
        (balancer(NO_SESSION), [session_down("r2", "r3")], None),
        (balancer(NO_SESSION, {"pool_setting": "ranges"}), BOTH_SESSIONS[1:], None),
        (balancer(NO_SESSION), [SPEAKER], None),
        (balancer({"status": "True"}, {"uses_bgp": True}), [SPEAKER], "node-1"),
        (balancer({"status": "True"}, {"uses_bgp": True}), BOTH_SESSIONS[1:], None),
    ],
)
def test_a_fault_is_blamed_if_it_silences_the_speakers_of_a_service(objects, faults, cause):
    finding = explain(NO_ROUTE, BALANCER, objects=objects, obstacles=faults)
    if cause:
        assert finding.problem == cause
    else:
        assert finding.kind == FindingKind.NOT_ANNOUNCED


@pytest.mark.parametrize(
    ("address", "faults", "is_blamed"),
    [
        ("10.0.3.9", [obstacle("r2", "r3")], True),
        ("10.0.3.9", [], False),
        (BALANCER, [obstacle("r2", "r3"), obstacle("node-0", "r1")], False),
    ],
)
def test_an_address_announced_by_arp_depends_on_the_path_to_its_link(address, faults, is_blamed):
    floating = ((parse_ip(address), "node-1"),)
    objects = balancer(address=address)
    finding = explain(NO_ROUTE, address, objects=objects, obstacles=faults, floating=floating)
    assert (finding.problem == "r2 r3") == is_blamed
