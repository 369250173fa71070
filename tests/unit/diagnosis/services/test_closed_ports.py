"""Why the port of a pod, a machine or a Service's endpoint is closed, and which port was meant."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.model.finding import Depth
from podwire.diagnosis.core.services import sockets
from podwire.diagnosis.core.services.images import missing_image
from podwire.diagnosis.core.services.listeners import (
    headless_port,
    why_closed,
)
from podwire.diagnosis.core.services.target_ports import port_problem, why_endpoint_closed
from podwire.diagnosis.core.views.objects import endpoints_of
from podwire.emulator.host.oci.core.references import STAND_IN_DIGEST
from tests.support.diagnosis.evidence import Fields, listener, pod, service
from tests.support.diagnosis.services import (
    DELETED,
    NODE_1_IP,
    cluster_with,
    finding,
    kind_of,
    patch_command,
    port,
    probe,
    slice_of,
    web_pod,
)

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.finding import Finding

WEB_IP = "10.244.1.1"
DESCRIBE = "kubectl describe service web"
UNCERTAIN = f"Start a server on that port, or send to the port of the right server; see: {DESCRIBE}"


def declared(**numbers: int) -> list[Fields]:
    return [{"name": name, "containerPort": number} for name, number in numbers.items()]


def stand_in(name: str = "main", state: str = "running") -> Fields:
    return {"name": name, "imageID": f"shop@{STAND_IN_DIGEST}", "state": {state: {}}}


def test_a_port_is_closed_only_at_a_known_address_without_a_matching_socket() -> None:
    bound = [listener(80, address=WEB_IP), listener(81, address="127.0.0.1"), listener(82, "udp")]
    evidence = cluster_with(web_pod(), listening={"web-1": bound})
    closed = [
        number for number in range(80, 84) if sockets.is_closed(WEB_IP, number, "tcp", evidence)
    ]
    assert closed == [81, 82, 83]
    assert sockets.is_closed("10.244.1.99", 80, "tcp", evidence) is False
    assert sockets.open_ports(WEB_IP, "tcp", evidence) == [80, 81]
    assert sockets.listeners_at("10.244.1.99", evidence) == []


def test_a_server_has_the_wrong_family_if_it_has_only_the_other_versions_wildcard() -> None:
    def result(ip: str, *addresses: str) -> tuple[str, str] | None:
        bound: Any = [listener(80, address=address, v6only=True) for address in addresses]
        return sockets.wrong_family(ip, 80, bound)

    assert result("fd00::5", "::1", "0.0.0.0") == (
        "listens on 0.0.0.0 for IPv4 only",
        "Make the server also listen on [::]:80",
    )
    assert result("fd00::5", "0.0.0.0", "::") is None
    assert result("fd00::5", "127.0.0.1") is None
    assert result(WEB_IP) is None


def test_a_pod_serves_its_reachable_sockets_or_without_any_its_declared_ports() -> None:
    def served(web: Fields, **listening: Any) -> list[int | str]:
        evidence = cluster_with(
            web, listening={name.replace("_", "-"): x for name, x in listening.items()}
        )
        targets: list[int | str] = [80, 8080, 9090, "http", "other"]
        return [target for target in targets if sockets.serves(web, port(1, target), evidence)]

    ports = [*declared(http=8080), {"containerPort": 9090, "protocol": "UDP", "name": "other"}]
    web = web_pod(ports=ports)
    assert served(web) == [8080, "http"]
    assert served(web, web_1=[80, listener(8080, address="127.0.0.1")]) == [80]
    # The node's own server on port 80 is not the pod's.
    on_host = web_pod(ports=ports, ip=NODE_1_IP, spec={"hostNetwork": True})
    assert served(on_host, node_1=[80, 8080]) == [8080, "http"]
    assert sockets.serves(web, {"port": 8080}, cluster_with(web))


@pytest.mark.parametrize(
    ("service_ports", "container_ports", "listening", "expected"),
    [
        pytest.param([port(80)], [], [9090, 8080], [8080, 9090], id="all-servers"),
        pytest.param([port(80), port(90, 9090)], [], [8080, 9090], [8080], id="one-is-taken"),
        pytest.param(
            [port(80), port(90, "m")], declared(m=9090), [8080, 9090], [8080], id="taken-by-name"
        ),
        pytest.param([port(80), port(90, 9090, "UDP")], [], [9090], [9090], id="taken-for-udp"),
        pytest.param(
            [port(80, name="http")],
            declared(http=8080, m=9090),
            [8080, 9090],
            [8080],
            id="same-name",
        ),
        pytest.param(
            [port(80, name="other")], declared(m=9090), [8080, 9090], [8080, 9090], id="other-name"
        ),
        pytest.param(
            [port(80)], [{"containerPort": 8080}], [8080, 9090], [8080, 9090], id="no-name"
        ),
        pytest.param(
            [port(80)], declared(http=80, m=9090), [8080, 9090], [8080], id="declared-but-down"
        ),
        pytest.param(
            [port(80)], declared(http=80, m=9090), [80, 9090], [80, 9090], id="declared-and-up"
        ),
    ],
)
def test_the_candidates_for_a_target_port_are_the_servers_that_have_no_other_purpose(
    service_ports: list[Fields],
    container_ports: list[Fields],
    listening: list[int],
    expected: list[int],
) -> None:
    web = web_pod(ports=container_ports)
    evidence = cluster_with(web, listening={"web-1": listening})
    web_service = service("web", ports=service_ports)
    assert sockets.server_ports(web_service, service_ports[0], web, evidence) == expected


def test_a_closed_port_lists_the_open_ones_beginning_with_the_same_number() -> None:
    bound = [listener(53, "udp"), 443, 90, listener(80, "udp")]
    assert why_closed(
        WEB_IP, 80, "tcp", cluster_with(web_pod(), listening={"web-1": bound})
    ) == finding(
        "no-listener",
        "Pod/web-1",
        f"Nothing listens on TCP port 80 of pod web-1 ({WEB_IP}); pod web-1 listens on 80/UDP, "
        "90/TCP, 443/TCP and 53/UDP",
        "Start a server on port 80, or use an open port",
        Depth.WORKLOAD,
        node="node-1",
    )
    assert why_closed(NODE_1_IP, 53, "udp", cluster_with()) == finding(
        "no-listener",
        "Node/node-1",
        f"Nothing listens on UDP port 53 of node-1 ({NODE_1_IP}); node-1 listens on no port",
        "Start a server on port 53, or use an open port",
        Depth.WORKLOAD,
        node="node-1",
    )


def test_a_server_on_the_loopback_address_should_bind_to_all() -> None:
    evidence = cluster_with(web_pod(), listening={"web-1": [listener(80, address="127.0.0.1")]})
    assert why_closed(WEB_IP, 80, "tcp", evidence) == finding(
        "listener-address",
        "Pod/web-1",
        "The server in pod web-1 listens on 127.0.0.1 only",
        "Bind the server to 0.0.0.0",
        Depth.WORKLOAD,
        so=f"port 80 is closed on its IPv4 address {WEB_IP}",
        node="node-1",
    )


def test_a_server_of_the_other_version_should_listen_on_both() -> None:
    evidence = cluster_with(
        web_pod(), listening={"web-1": [listener(80, address="::", v6only=True)]}
    )
    result = why_closed(WEB_IP, 80, "tcp", evidence)
    assert result.kind == "listener-family"
    assert result.remedy == "Make the server also listen on 0.0.0.0:80"


def test_a_stand_in_explains_a_closed_port() -> None:
    evidence = cluster_with(web_pod(status={"containerStatuses": [stand_in()]}))
    result = why_closed(WEB_IP, 80, "tcp", evidence)
    assert (result.kind, result.cause) == (
        "stand-in",
        "Pod web-1 runs a stand-in for the unavailable image nginx, so nothing listens on TCP "
        "port 80",
    )
    assert result.remedy.endswith("and recreate the pod, or use a built-in image")


def test_a_running_stand_in_is_blamed_unless_another_container_declares_the_port() -> None:
    def image(number: int, *statuses: Fields) -> str:
        spec = {
            "containers": [{"name": "real", "image": "nginx", "ports": declared(a=80, b=443)}],
            "initContainers": [{"name": "side", "image": "envoy", "ports": declared(c=15000)}],
        }
        real = {"name": "real", "imageID": "nginx@sha256:0", "state": {"running": {}}}
        status = {"containerStatuses": [real], "initContainerStatuses": [*statuses]}
        return missing_image(web_pod(spec=spec, status=status), number)

    assert [image(number, stand_in("side")) for number in (80, 15000, 1)] == ["", "envoy", "envoy"]
    assert image(15000, stand_in("side", "waiting")) == ""


def test_an_unready_pod_explains_its_closed_port_unless_its_containers_run() -> None:
    terminating = cluster_with(web_pod(metadata=DELETED))
    assert why_closed(WEB_IP, 80, "tcp", terminating).kind == "pod-terminating"
    gated = web_pod(
        spec={"readinessGates": [{"conditionType": "registered"}]},
        status={"conditions": [{"type": "ContainersReady", "status": "True"}]},
    )
    assert why_closed(WEB_IP, 80, "tcp", cluster_with(gated)).kind == "no-listener"


def test_a_headless_service_does_not_map_its_port_to_an_open_target_port() -> None:
    def result(exchange: Any, ip: str = "None", listening: int = 8080) -> Finding | None:
        web = service("web", ip=ip, ports=[port(90, name="other"), port(80, 8080)])
        pods = web_pod(2), web_pod(1)
        objects = *pods, web_pod(3), slice_of(*pods, port=8080)
        sockets = {"web-1": [listening], "web-2": [8080], "web-3": [8080]}
        dialed = exchange.address, exchange.port, exchange.protocol
        return headless_port(web, *dialed, cluster_with(*objects, listening=sockets))

    assert result(probe(WEB_IP, 80)) == finding(
        "headless-port",
        "Service/web",
        "Service web is headless",
        "Connect to web:8080, or give the Service a ClusterIP",
        so="it does not map port 80 to its targetPort; pod web-1 listens on 8080/TCP",
    )
    assert result(probe(WEB_IP, 80), ip="10.96.0.20") is None
    assert result(probe(WEB_IP, 80), listening=9090) is None
    assert result(probe(WEB_IP, 81)) is None
    assert result(probe(WEB_IP, 80, protocol="udp")) is None
    assert result(probe("10.244.1.3", 80)) is None


def problem_of(web: Fields, *objects: Fields, **listening: list[Any]) -> Finding | None:
    """Check the last port of a Service; the keywords are names of pods, with "_" for "-"."""
    by_name = {name.replace("_", "-"): sockets for name, sockets in listening.items()}
    return port_problem(web, web["spec"]["ports"][-1], cluster_with(*objects, listening=by_name))


def remedy_of(web: Fields, *objects: Fields, **listening: list[Any]) -> str:
    result = problem_of(web, *objects, **listening)
    assert result is not None
    return result.remedy


def test_a_wrong_target_port_is_corrected_if_the_pod_has_exactly_one_free_server() -> None:
    web = service("web", ports=[port(9090, name="metrics"), port(80)])
    objects = web_pod(), slice_of(web_pod())
    assert problem_of(web, *objects, web_1=[8080, 9090]) == finding(
        "target-port",
        "Service/web",
        "Service web (selector app=web, targetPort 80) sends to TCP port 80, but pod web-1 listens "
        "on 8080/TCP and 9090/TCP",
        "Set targetPort to 8080: " + patch_command("service/web", "/spec/ports/1/targetPort", 8080),
    )
    assert remedy_of(web, *objects, web_1=[8080, 8443]) == UNCERTAIN
    assert remedy_of(web, *objects, web_1=[9090]) == UNCERTAIN
    assert problem_of(web, *objects, web_1=[80]) is None


def test_without_a_probe_a_port_counts_as_closed_only_if_the_sockets_prove_it() -> None:
    web, objects = service("web"), (web_pod(), slice_of(web_pod()))
    # It may run a real container, whose sockets the node does not see.
    assert problem_of(web, *objects) is None
    idle = web_pod(status={"containerStatuses": [stand_in()]})
    assert kind_of(problem_of(web, idle, objects[1])) == "stand-in"

    sctp = port(80, protocol="SCTP")
    over_sctp = slice_of(web_pod(), ports=[sctp])
    assert problem_of(service("web", ports=[sctp]), web_pod(), over_sctp, web_1=[8080]) is None

    with_sidecar = cluster_with(*objects, listening={"web-1": [15001]})
    with_sidecar.owners[WEB_IP].namespace["redirects"] = True
    assert port_problem(web, port(80), with_sidecar) is None


def test_a_port_without_endpoints_is_explained_by_their_absence() -> None:
    assert kind_of(problem_of(service("web"))) == "selector-mismatch"


@pytest.mark.parametrize(
    ("selector", "settings", "reason", "remedy"),
    [
        (
            {"app": "web"},
            "selector app=web, targetPort 80",
            "the selector app=web also matches that pod",
            f"Repair the pod, or give it labels that the selector excludes; see: {DESCRIBE}",
        ),
        (
            None,
            "no selector",
            "EndpointSlice web-1 lists its address 10.244.1.2",
            "Remove that endpoint: kubectl patch endpointslice web-1 --type=json "
            """-p '[{"op":"remove","path":"/endpoints/1"}]'""",
        ),
    ],
)
def test_a_port_that_is_closed_on_some_endpoints_blames_their_selection(
    selector: Fields | None, settings: str, reason: str, remedy: str
) -> None:
    pods = web_pod(1), web_pod(2), web_pod(3)
    web = service("web", selector=selector)
    assert problem_of(web, *pods, slice_of(*pods), web_1=[80], web_2=[5432], web_3=[80]) == finding(
        "endpoint-closed",
        "Service/web",
        f"Service web ({settings}) sends to TCP port 80, but pod web-2 listens on 5432/TCP; the "
        f"port is closed on 1 of 3 endpoints; {reason}",
        remedy,
    )


@pytest.mark.parametrize(("offered", "served"), [("TCP", "UDP"), ("UDP", "TCP")])
def test_a_server_of_the_other_protocol_changes_the_protocol_unless_the_service_has_both(
    offered: str, served: str
) -> None:
    wrong = port(53, protocol=offered)
    objects = web_pod(), slice_of(web_pod(), ports=[wrong])
    server = [listener(53, served.lower())]
    web = service("web", ports=[port(54, protocol=served, name="other"), wrong])
    command = patch_command("service/web", "/spec/ports/1/protocol", served)
    assert (
        remedy_of(web, *objects, web_1=server) == f"Set the port's protocol to {served}: {command}"
    )
    both = service("web", ports=[port(53, protocol=served, name="other"), wrong])
    assert remedy_of(both, *objects, web_1=server) == (
        "Start a server for it, or remove the port; see: kubectl get service web -o yaml"
    )


def test_a_service_that_selects_the_wrong_pods_is_pointed_to_those_with_its_name() -> None:
    db = pod("db")
    web = service("web", selector={"app": "db"})
    remedy = remedy_of(web, db, web_pod(), slice_of(db), db=[5432], web_1=[80])
    command = patch_command("service/web", "/spec/selector", {"app": "web"})
    assert remedy == f"Correct the selector: {command}"


def test_the_selector_is_not_blamed_for_a_server_that_has_not_opened_its_port() -> None:
    web, starting = service("web"), web_pod(ports=declared(http=80))
    evidence = cluster_with(web, starting, slice_of(starting), listening={"web-1": []})
    [endpoint] = endpoints_of(web, web["spec"]["ports"][0], evidence)
    remedy = why_endpoint_closed(web, web["spec"]["ports"][0], endpoint, evidence).remedy
    assert remedy.startswith("If the server is still starting")
    assert remedy.endswith("kubectl logs web-1")


def test_the_target_port_of_a_pod_on_the_host_network_is_one_that_it_declares() -> None:
    on_host: Any = {"spec": {"hostNetwork": True}}
    elsewhere = web_pod(2, node="node-0", ip="172.18.0.10", ports=declared(http=7070), **on_host)
    web = web_pod(ip=NODE_1_IP, ports=declared(http=8080), **on_host)
    remedy = remedy_of(service("web"), elsewhere, web, slice_of(web), node_1=[22, 8080])
    assert remedy.startswith("Set targetPort to 8080: ")


def test_without_a_selector_the_port_is_corrected_in_the_only_slice() -> None:
    web = service("web", selector=None)
    ports = [{"name": "other", "port": 1}, {"name": "", "port": 80}]
    manual = slice_of(web_pod(), ports=ports)
    advice = "Set the port of its endpoints to 8080"
    command = patch_command("endpointslice/web-1", "/ports/1/port", 8080)
    assert remedy_of(web, web_pod(), manual, web_1=[8080]) == f"{advice}: {command}"
    assert remedy_of(web, web_pod(), manual, slice_of(name="web-2"), web_1=[8080]) == UNCERTAIN

    owners = [{"kind": "Service", "name": "other"}, {"kind": "Endpoints", "name": "web"}]
    mirror = slice_of(web_pod(), metadata={"ownerReferences": owners})
    remedy = remedy_of(web, web_pod(), mirror, web_1=[8080])
    assert remedy == f"{advice}; see: kubectl get endpoints web -o yaml"
