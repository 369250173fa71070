"""Unusual but valid states, which cannot affect the cluster's traffic."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from tests.generated.diagnosis.changes.change import Change, apply
from tests.generated.diagnosis.changes.kernels import draw_place
from tests.generated.diagnosis.changes.normal_operation import normal_operation
from tests.generated.diagnosis.shapes import (
    CALICO,
    NODES,
    SERVER_PORT,
    deployment,
    manifest,
    policy,
    service,
)
from tests.generated.diagnosis.survey import IPTABLES

if TYPE_CHECKING:
    from random import Random

    from tests.generated.diagnosis.survey import Survey

# The share of the changes that concern an application's normal operation.
_OF_APPLICATIONS: Final = 0.5


def benign(rng: Random, survey: Survey) -> Change:
    if rng.random() < _OF_APPLICATIONS:
        return normal_operation(rng)
    place, version = draw_place(rng, survey), rng.choice(survey.shape.versions)
    tool, ip = IPTABLES[version], f"ip -{version}"
    unused = "192.0.2.0/24" if version == 4 else "2001:db8:7::/64"
    chain = rng.choice(("INPUT", "FORWARD", "OUTPUT"))
    lines = {
        "unused port blocked": [f"{tool} -I {chain} -p tcp --dport 23 -j DROP"],
        "unused range blocked": [f"{tool} -I {chain} -s {unused} -j REJECT"],
        "invalid packets dropped": [f"{tool} -I {chain} -m conntrack --ctstate INVALID -j DROP"],
        "logging": [f"{tool} -I {chain} -p tcp --dport {SERVER_PORT} --syn -j LOG"],
        "unused chain": [f"{tool} -N SPARE", f"{tool} -A SPARE -j DROP"],
        "unused range masqueraded": [f"{tool} -t nat -A POSTROUTING -s {unused} -j MASQUERADE"],
        "unused range discarded": [f"{ip} route add blackhole {unused}"],
        "unused table": [f"{ip} route add unreachable default table 77"],
        "empty table": [f"{ip} rule add from all lookup 77"],
        "spare device": ["ip link add dummy1 type dummy", f"ip addr add {unused} dev dummy1"],
        "tuning": ["sysctl -w net.ipv4.tcp_keepalive_time=600"],
    }
    standby = deployment("standby", rng.choice(NODES), {"image": "nginx"}, replicas=0)
    objects = {
        "stand-by Deployment": [apply(standby), apply(service("standby"))],
        "headless Service": [apply(service("peers", clusterIP="None", selector={"app": "shop"}))],
        "cordoned node": [f"kubectl cordon {rng.choice(NODES)}"],
    }
    if survey.shape.has_policies:
        objects["policy for an absent Job"] = [apply(policy("nightly", "report", ingress=[]))]
    if survey.shape.network == "calico" and not survey.shape.has_bgp:
        no_mesh = manifest(CALICO, "BGPConfiguration", "default", {"nodeToNodeMeshEnabled": False})
        closed = f"{tool} -I INPUT -p tcp --dport 179 -j DROP"
        nodes = survey.of_kind("node")
        objects["BGP unused and blocked"] = [apply(no_mesh), *(e.command(closed) for e in nodes)]
    commands = {label: [*map(place.command, each)] for label, each in lines.items()} | objects
    label = rng.choice(sorted(commands))
    return Change(label, tuple(commands[label]), (), is_benign=True)
