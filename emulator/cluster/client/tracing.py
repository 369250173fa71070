"""Sends one real probe through a cluster and collects what each node saw of it."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any, Final, NamedTuple, cast

from podwire.agents import networks
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.cluster.client.pod_names import find_pod, kind_called
from podwire.emulator.cluster.client.status import check_node, machines_of
from podwire.emulator.cluster.client.trace_causes import (
    addresses_of,
    cut_link,
    interface_down,
    missing_route,
    nobodys,
    outside_the_cluster,
    refusing,
    service_cause,
    silent_machine,
)
from podwire.emulator.cluster.client.trace_text import last_seen, render
from podwire.emulator.cluster.diagnosis.core.attempt import Attempt, Client, Destination
from podwire.emulator.cluster.diagnosis.core.causes import explain
from podwire.emulator.cluster.diagnosis.core.exchanges import exchange_of
from podwire.emulator.cluster.diagnosis.gather import gather
from podwire.emulator.cluster.faults.targets import laptop_hint
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.host.control.node_messages import ProbeOutcome
from podwire.emulator.host.control.transport import UNIX_SOCKETS
from podwire.emulator.kube.apimachinery.names import port_name
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.resource import ENDPOINTSLICES, PODS, SERVICES
from podwire.emulator.net.addr import format_ip, is_port, parse_ip
from podwire.emulator.net.faults import SLOW, Incident, ProcessFault
from podwire.emulator.net.topology import Topology

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from podwire.emulator.cluster.faults.injector import Injector
    from podwire.emulator.host.control.node_messages import Namespace, PlannedProbe, Step
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.net.faults import Fault


# A probe across two nodes takes about a millisecond; a TCP SYN is sent again after 1 s.
DEFAULT_TIMEOUT_S: Final = 1.0


class Source(NamedTuple):
    """Where the probe starts: in the network namespace of ``node`` that has the address ``ip``."""

    label: str
    node: str
    ip: str


class Target(NamedTuple):
    """The destination of the probe; port 0 means an ICMP echo request."""

    label: str
    ip: str
    port: int


class TraceOutcome(ProbeOutcome):
    """The result of a probe, and the ``cause`` of a failure that its steps do not show."""

    cause: str


class Traced(NamedTuple):
    """What became of a probe."""

    source: Source
    target: Target
    probe: PlannedProbe
    # Oldest first.
    steps: list[Step]
    # The pods by the names of their network namespaces.
    pods: dict[str, str]
    answer: TraceOutcome
    # The pod network's comments that a rule is shown without.
    hidden_comments: str
    # Programs that fail and machines that are slow, on purpose.
    faults: tuple[str, ...] = ()
    # Both are "" if the target is healthy.
    cause: str = ""
    remedy: str = ""

    def text(self, *, verbose: bool = False) -> str:
        """All steps for a person to read, and the result in the last line."""
        steps = render(self.steps, self.pods, verbose=verbose, hidden_comments=self.hidden_comments)
        labels = f"{self.source.label} → {self.target.label}"
        faults = "".join(f"\n{fault}" for fault in self.faults)
        return f"{self.probe['description']}  ({labels})\n{steps}{faults}\n{self.result}"

    @property
    def result(self) -> str:
        """The answer, or where the probe was seen last and why there is none."""
        answer = self.answer
        seen = "" if answer["answered"] else last_seen(self.steps, self.pods)
        return "; ".join(filter(None, (answer["text"], seen, answer["cause"])))


async def trace(
    api: RestClient,
    status: ClusterStatus,
    injector: Injector,
    source: str,
    target: str,
    *,
    namespace: str = "default",
    udp: bool = False,
    timeout_s: float = DEFAULT_TIMEOUT_S,
    transport: Connector = UNIX_SOCKETS,
) -> Traced:
    """Send a probe from a node or pod to ``target``: an address, node, pod or Service, and port.

    Raises UsageError for a name that does not exist, PodwireError if the source is silent.
    """
    # An API server that hangs would delay the trace by a minute.
    fault = status["controlplane"].get("fault")
    client = cast("RestClient", _NoApi()) if fault else api
    try:
        begin = await _source(client, status, source, namespace)
        ends = begin, await _target(client, status, target, namespace, udp)
    except ApiUnreachableError:
        if fault:
            why = ProcessFault(fault, "controlplane").with_remedy()
            raise PodwireError(f"only nodes and addresses can be traced: {why}") from None
        raise
    names = await pod_names(client)
    silent = await _silent_nodes(status, transport)
    async with contextlib.AsyncExitStack() as stack:
        nodes = {
            node["name"]: await stack.enter_async_context(NodeClient(node["control"], transport))
            for node in machines_of(status)
            if node["name"] not in silent
        }
        traced = await _follow(client, status, ends, names, nodes, silent, injector, udp, timeout_s)
    evidence = await gather(api, status, transport)
    begin, end = ends
    exchange = exchange_of("connect", traced.probe, traced.answer, traced.steps)
    pod = "" if begin.label in nodes else await find_pod(client, source, namespace)
    destination = Destination(end.label, end.ip, end.port, exchange.protocol)
    for kind, key in (("Pod", "podIP"), ("Service", "clusterIP")):
        for each in evidence.all(kind):
            if end.ip in (each["spec"].get(key), each.get("status", {}).get(key)):
                meta = each["metadata"]
                if not each["spec"].get("hostNetwork"):
                    destination = destination._replace(
                        kind=kind, name=meta["name"], namespace=meta["namespace"]
                    )
    attempt = Attempt(Client(*begin, pod, namespace), destination, None, (exchange,))
    if finding := explain(attempt, evidence):
        return traced._replace(cause=finding.cause, remedy=finding.remedy)
    return traced._replace(cause=traced.answer["cause"])


class _NoApi:
    """In place of an API server that is at fault."""

    async def get(self, *args: Any, **options: Any) -> Any:
        raise ApiUnreachableError("the control plane has an injected fault", sent=False)

    list = get


def _unseen_faults(faults: Iterable[Fault]) -> Iterator[str]:
    """Describe the faults that leave no step in a trace."""
    for fault in faults:
        if isinstance(fault, ProcessFault):
            if fault.program:
                yield f"{fault} (podwire heal)"
            elif fault.kind == SLOW or fault.machine in ("controlplane", "etcd"):
                yield fault.with_remedy()
        elif isinstance(fault, Incident):
            yield f"{fault} (podwire heal)"


async def _follow(
    client: RestClient,
    status: ClusterStatus,
    ends: tuple[Source, Target],
    names: dict[str, str],
    nodes: Mapping[str, NodeClient],
    silent: Mapping[str, str],
    injector: Injector,
    udp: bool,
    timeout_s: float,
) -> Traced:
    """Send the probe.

    ``names`` has pods by their addresses, ``nodes`` all nodes that answer, ``silent`` why others do
    not.
    """
    begin, end = ends
    if begin.node not in nodes:
        raise PodwireError(silent[begin.node])
    probe = await nodes[begin.node].probe_plan(begin.ip, end.ip, end.port, udp)
    await asyncio.gather(*(node.trace_arm(probe) for node in nodes.values()))
    answer = await nodes[begin.node].probe(probe, timeout_s)
    collected = await asyncio.gather(*(node.trace_collect() for node in nodes.values()))
    spaces = await asyncio.gather(*(node.netns() for node in nodes.values()))
    pods = {
        space["name"]: names[ip]
        for part in spaces
        for space in part
        for ip in space["addresses"]
        if space["name"] != "root" and ip in names
    }
    steps = sorted((step for part in collected for step in part), key=lambda step: step["at"])
    faults = injector.faults()
    # The probe is small and alone, so most impairments leave no step.
    passed = {begin.ip, end.ip, *(addresses_of(steps) & names.keys())}
    crossed = (await injector.state()).on_path((step["node"] for step in steps), passed)
    impaired = [f"{each} (podwire heal)" for each in crossed if each.impairment.loss < 100]
    cause = ""
    if not answer["ok"]:
        by_ip = {node["ip"]: silent.get(node["name"], "") for node in machines_of(status)}
        by_node = dict(zip(nodes, spaces, strict=True))
        # The addresses of Services belong to no interface.
        services = await _service_addresses(client)
        cause = (
            silent_machine(steps, by_ip)
            or cut_link(steps, _owners(nodes, spaces), faults)
            or outside_the_cluster(_topology(status).by_name.get(begin.node), end.ip, status)
            or await _service_cause(client, end, udp)
            or refusing(steps, pods)
            or nobodys(
                end.ip,
                status.get("pod_cidr") or "",
                status.get("service_cidr") or "",
                {*_owners(nodes, spaces), *services},
            )
            or interface_down(by_node, {*passed, *addresses_of(steps)} - services, pods)
            or await _missing_route(status, nodes, by_node, steps)
        )
    network = status["network"]
    hidden = networks.find(network).hidden_comments if network else ""
    return Traced(
        begin,
        end,
        probe,
        steps,
        pods,
        {**answer, "cause": cause},
        hidden,
        (*impaired, *_unseen_faults(faults)),
    )


def _topology(status: ClusterStatus) -> Topology:
    return Topology.from_json(status["topology"]) if "topology" in status else Topology()


def _owners(nodes: Iterable[str], spaces: Iterable[list[Namespace]]) -> dict[str, str]:
    """The nodes of all addresses, those of pods too."""
    found = zip(nodes, spaces, strict=True)
    return {ip: name for name, part in found for space in part for ip in space["addresses"]}


async def _silent_nodes(status: ClusterStatus, transport: Connector) -> dict[str, str]:
    """Why some nodes cannot take part, by their names."""
    nodes = machines_of(status)
    problems = await asyncio.gather(
        *(check_node(node, transport) for node in nodes), return_exceptions=True
    )
    silent = {}
    for node, problem in zip(nodes, problems, strict=True):
        if isinstance(problem, PodwireError):
            silent[node["name"]] = str(problem)
        elif problem is not None:
            raise problem
        elif not node["ready"]:
            silent[node["name"]] = f"{node['name']} is not running; see 'podwire status'"
    return silent


async def _missing_route(
    status: ClusterStatus,
    nodes: Mapping[str, NodeClient],
    spaces: Mapping[str, list[Namespace]],
    steps: list[Step],
) -> str:
    """The route that a node on the probe's way lacks, there or back."""
    seen = addresses_of(steps)
    owners = {ip: name for ip, name in _owners(spaces, spaces.values()).items() if ip in seen}
    asked = sorted(({step["node"] for step in steps} | {*owners.values()}) & nodes.keys())
    answers = await asyncio.gather(*(nodes[name].routes_to(sorted(owners)) for name in asked))
    clients = {each["name"] for each in status.get("clients", ())}
    return missing_route(dict(zip(asked, answers, strict=True)), owners, clients)


async def _service_cause(client: RestClient, target: Target, udp: bool) -> str:
    """What the Service at the target's address lacks, if there is one."""
    try:
        services = (await client.list(SERVICES)).items
        slices = (await client.list(ENDPOINTSLICES)).items
    except (PodwireError, OSError):
        return ""
    return service_cause(services, slices, target.ip, target.port, udp)


async def _service_addresses(client: RestClient) -> set[str]:
    """All that Services have, of the cluster and outside."""
    try:
        services = (await client.list(SERVICES)).items
    except (PodwireError, OSError):
        return set()
    found = set()
    for service in services:
        spec, balancer = service["spec"], (service.get("status") or {}).get("loadBalancer") or {}
        found |= {*(spec.get("clusterIPs") or ()), *(spec.get("externalIPs") or ())}
        found |= {str(each.get("ip")) for each in balancer.get("ingress") or ()}
    return found


# What may follow the namespace where pods call a Service of another one.
CLUSTER_DOMAINS: Final = ("", "svc", "svc.cluster.local")


async def _source(client: RestClient, status: ClusterStatus, name: str, namespace: str) -> Source:
    for node in machines_of(status):
        if name and name in (node["name"], node.get("node_name")):
            return Source(name, node["name"], node["ip"])
    name = await find_pod(client, name, namespace)
    pod = await _get(client, PODS, name, namespace)
    if pod is None:
        raise UsageError(
            f"FROM: {name!r} is neither a node nor a pod in namespace {namespace!r}"
            f"{laptop_hint(name)}"
        )
    ip = pod.get("status", {}).get("podIP")
    if not ip:
        raise UsageError(f"FROM: pod {name!r} has no address yet")
    # Kubernetes may call a node by its address.
    on = pod["spec"]["nodeName"]
    host = next((node["name"] for node in machines_of(status) if node.get("node_name") == on), on)
    return Source(name, host, ip)


async def _target(
    client: RestClient, status: ClusterStatus, label: str, namespace: str, udp: bool
) -> Target:
    name, colon, port_text = label.partition(":")
    if colon and not is_port(port_text):
        is_name = not port_name(port_text)
        number = await _named_port(client, name, port_text, namespace) if is_name else 0
        if not number:
            raise UsageError(f"TO: {port_text!r} is not a port")
        found = await _target(client, status, f"{name}:{number}", namespace, udp)
        return found._replace(label=label)
    port = int(port_text or 0)
    if udp and not port:
        raise UsageError(f"TO: a UDP probe needs a port: {name}:PORT")
    with contextlib.suppress(UsageError):
        parse_ip(name)
        return Target(label, name, port)
    for node in machines_of(status):
        if name and name in (node["name"], node.get("node_name")):
            return Target(label, node["ip"], port)
    kind = kind_called(name)
    if kind == SERVICES:
        name = name.partition("/")[2]
    elif kind is not None:
        name = await find_pod(client, name, namespace)
    service = None
    if kind in (None, SERVICES):
        service = await _get(client, SERVICES, name, namespace)
    ip = "None" if service is None else service["spec"].get("clusterIP") or "None"
    if service is not None and ip != "None":
        # Who calls the name of both a pod and a Service, as of 'podwire run', means the Service.
        ports = service["spec"].get("ports") or ()
        if kind == SERVICES or any(each.get("port") == port for each in ports):
            return Target(label, ip, port)
    pod = None if kind == SERVICES else await _get(client, PODS, name, namespace)
    if pod is not None:
        ip = pod.get("status", {}).get("podIP")
        if not ip:
            raise UsageError(f"TO: pod {name!r} has no address yet")
        return Target(label, ip, port)
    if service is not None:
        if ip == "None":
            raise UsageError(
                f"TO: Service {name!r} has no cluster IP; trace one of its pods instead"
            )
        return Target(label, ip, port)
    first, _, rest = name.partition(".")
    other, _, domain = rest.partition(".")
    if other and domain in CLUSTER_DOMAINS:
        found = await _target(client, status, f"{first}{colon}{port_text}", other, udp)
        return found._replace(label=label)
    machines = _topology(status).by_name
    if name in machines:
        return Target(label, format_ip(machines[machines[name].runs_on or name].ip), port)
    raise UsageError(
        f"TO: {name!r} is not an address, a node, or a pod or Service in namespace {namespace!r}"
        f"{laptop_hint(name)}"
    )


async def _named_port(client: RestClient, name: str, port: str, namespace: str) -> int:
    """The number of a port that a Service or a container calls so, 0 if there is none."""
    first, _, rest = name.partition(".")
    namespace = rest.partition(".")[0] or namespace
    service = await _get(client, SERVICES, first, namespace)
    for each in () if service is None else service["spec"].get("ports") or ():
        if each.get("name") == port:
            return int(each["port"])
    pod = await _get(client, PODS, first, namespace)
    for container in () if pod is None else pod["spec"].get("containers") or ():
        for each in container.get("ports") or ():
            if each.get("name") == port:
                return int(each["containerPort"])
    return 0


async def _get(
    client: RestClient, resource: Resource, name: str, namespace: str
) -> dict[str, Any] | None:
    try:
        return dict(await client.get(resource, namespace, name))
    except ApiError as error:
        if error.status != 404:
            raise
        return None


async def pod_names(client: RestClient) -> dict[str, str]:
    """Address → name of every pod that has its own network namespace."""
    try:
        pods = await client.list(PODS)
    except (PodwireError, OSError):
        return {}  # the trace works without names if the API server is down
    return {
        pod["status"]["podIP"]: pod["metadata"]["name"]
        for pod in pods.items
        if pod.get("status", {}).get("podIP") and not pod["spec"].get("hostNetwork")
    }
