"""Setups that depend on something remote from the failing client, which a cause must observe."""

from __future__ import annotations

import json
import re
from ipaddress import ip_network
from typing import TYPE_CHECKING, Final

from tests.generated.diagnosis.changes.applications import RESTART_DNS
from tests.generated.diagnosis.changes.change import Change, nested, patch, word
from tests.generated.diagnosis.changes.kernels import RESYNC_S, at
from tests.generated.diagnosis.clients import Flow
from tests.generated.diagnosis.customizations.customization import Customization, intended
from tests.generated.diagnosis.kept import Check
from tests.generated.diagnosis.shapes import OUTSIDER, WORKLOADS, deployment, reference
from tests.generated.diagnosis.survey import IPTABLES

if TYPE_CHECKING:
    from random import Random

    from tests.generated.diagnosis.survey import Survey

_RESTART_PROXY: Final = "kubectl -n kube-system rollout restart daemonset kube-proxy"
_TEMPLATE: Final = "spec.template.metadata"


def service_route(_: Random, survey: Survey) -> Customization:
    """Route the Service range from the outside client through a node that has no endpoint."""
    node, address = "node-0", survey.addresses["cluster-ip", "shop", 4]
    prefix, gateway = ip_network(f"{address}/16", strict=False), survey.node_address(node)
    route = f"{prefix} via {gateway}"

    def faults(survey: Survey) -> list[Change]:
        config = survey.get("ConfigMap", "kube-proxy")
        text = re.sub("clusterCIDR: .*", 'clusterCIDR: ""', config["data"]["config.conf"])
        edit = patch(config, {"data": {"config.conf": text}})
        bypass = ((word("clusterCIDR"), "masquerad", "bypass"),)
        # In the first two, the client's route is a suspect that its trial must clear.
        client = survey.place(OUTSIDER).addresses(4)[0]
        exemption = [f"iptables -t nat -I POSTROUTING -s {client} -d 192.168.0.0/16 -j ACCEPT"]
        wrong = gateway[:-1] + "9"
        typo = [f"ip route replace {prefix} via {wrong}"]
        return [
            Change("clusterCIDR emptied", (edit, _RESTART_PROXY), bypass, delay_s=RESYNC_S),
            at(survey.place(node), "client exempt from masquerading", exemption, "POSTROUTING"),
            intended(at(survey.place(OUTSIDER), "Service route mistyped", typo, word(wrong))),
        ]

    return Customization(
        faults,
        commands=[f"podwire exec {OUTSIDER} -- ip route replace {route}"],
        checks=[Check(OUTSIDER, f"ip route | grep -q '{route}'")],
        wanted=[Flow(OUTSIDER, "cluster-ip", "shop", 4, 2)],
    )


def search_domain(_: Random, survey: Survey) -> Customization:
    """Run a client with musl that asks the upstream server before it finds a Service."""
    version = survey.shape.versions[0]
    container = {"image": "nicolaka/netshoot", "command": ["sleep", "infinity"]}
    clerk = deployment("clerk", "node-1", container, dnsConfig={"searches": ["office.example"]})

    def faults(survey: Survey) -> list[Change]:
        config = survey.get("ConfigMap", "coredns")
        unused = survey.node_address("node-0")[:-1] + "9"
        changes = []
        for server in (unused, "192.0.2.53" if version == 4 else "2001:db8:7::53"):
            text = config["data"]["Corefile"].replace("/etc/resolv.conf", server)
            commands = patch(config, {"data": {"Corefile": text}}), RESTART_DNS
            namings = (("CoreDNS", word(server), "no response"),)
            changes.append(Change("upstream server silent", commands, namings, delay_s=RESYNC_S))
        source = survey.place("coredns")
        # Otherwise, the pod's connection to cluster DNS would reveal the rule.
        service = survey.addresses["dns", "kube-dns", version]
        ends = f"-s {source.addresses(version)[0]} ! -d {service}"
        rule = f"-t raw -I PREROUTING {ends} -p udp --dport 53 -j DROP"
        lines, naming = [f"{IPTABLES[version]} {rule}"], (word("PREROUTING"), "upstream")
        return [*changes, at(survey.place(source.node), "upstream queries dropped", lines, *naming)]

    wanted = [Flow("clerk", "name", "shop.default.svc.cluster.local", version, 2)]
    return Customization(faults, [clerk], wanted=wanted)


def shared_address(_: Random, __: Survey) -> Customization:
    """Add nothing; the faults need only Calico's own tunnel."""

    def faults(survey: Survey) -> list[Change]:
        return [_tunnel_address(name, survey) for name in ("shop-a", "shop-b", "batch")]

    return Customization(faults, settle_s=0)


def _tunnel_address(workload: str, survey: Survey) -> Change:
    """Release the address of a node's tunl0, and request it for a pod on that node."""
    node = WORKLOADS[workload]
    (tunnel,) = (each for each in survey.place(node).devices if each["ifname"] == "tunl0")
    address = tunnel["addr_info"][0]["local"]
    request = {"annotations": {"cni.projectcalico.org/ipAddrs": json.dumps([address])}}
    commands = (
        f"podwire exec {node} -- calicoctl ipam release --ip={address}",
        patch(reference("apps/v1", "Deployment", workload), nested(_TEMPLATE, request)),
    )
    namings = ((word(address), word("tunl0"), word(node)),)
    return Change("pod with tunl0's address", commands, namings, delay_s=RESYNC_S)
