"""The API server and the real kube-apiserver give the same verdicts, defaults and effects."""

from __future__ import annotations

import contextlib
import itertools
from typing import TYPE_CHECKING, Any

import pytest
import yaml
from hypothesis import HealthCheck, Phase, given, seed, settings
from prometheus_client.parser import text_string_to_metric_families

from tests.generated.requests.cases import generate
from tests.generated.requests.judging import Judge
from tests.generated.requests.servers import OUR_SETTINGS, install
from tests.support.apiserver.api_comparison import COLLECTIONS, Servers, differences, our_api_server
from tests.support.apiserver.api_servers import SERVICE_RANGES
from tests.support.apiserver.network_objects import NAME, OBJECTS
from tests.support.apiserver.real_apiserver import Client, real_api_server, why_missing
from tests.support.effort import examples

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = [pytest.mark.slow, pytest.mark.skipif(bool(why_missing()), reason=why_missing())]

EXAMPLES = examples(40)
# By kind: the specs of edge cases, as YAML.  Endpoints and EndpointSlices have no spec.
EDGE_CASES = {
    "Service": [
        "{type: LoadBalancer, ports: [{port: 80}], loadBalancerSourceRanges: [10.0.0.1]}",
        "{type: LoadBalancer, ports: [{port: 80}], loadBalancerSourceRanges: [' 10.0.0.1/8']}",
        "{type: LoadBalancer, ports: [{port: 80}], externalTrafficPolicy: Local}",
        "{type: LoadBalancer, ports: [{port: 80, nodePort: 30001}], "
        "allocateLoadBalancerNodePorts: false}",
        "{type: NodePort, ports: [{port: 80, nodePort: 80}]}",
        "{type: NodePort, ports: [{name: a, port: 80}, {name: b, port: 80}]}",
        "{type: NodePort, ports: [{name: a, port: 1, nodePort: 30001}, "
        "{name: b, port: 2, nodePort: 30001, protocol: UDP}]}",
        "{type: ExternalName, externalName: a.b., ports: [], internalTrafficPolicy: Local}",
        "{type: ExternalName, externalName: a.b, ipFamilies: [IPv4]}",
        "{clusterIP: None}",
        "{clusterIP: None, ipFamilies: [IPv6], ipFamilyPolicy: SingleStack}",
        "{clusterIP: None, selector: {a: b}, ports: [{port: 80, targetPort: 70000}]}",
        "{clusterIPs: [10.96.0.50], ports: [{port: 80}]}",
        "{clusterIP: 10.96.0.1, ports: [{port: 80}]}",
        "{clusterIP: 10.096.0.52, ports: [{port: 80}], externalIPs: ['::ffff:1.2.3.4']}",
        "{ports: [{port: 80, name: ''}], selector: {}, externalIPs: [], loadBalancerIP: ''}",
        "{ports: [{port: 80}], trafficDistribution: PreferSameNode}",
    ],
    "EndpointSlice": [
        "{addressType: IPv4, endpoints: [], ports: []}",
        "{addressType: IPv4, endpoints: [{addresses: ['2001:db8::1']}]}",
        "{addressType: IPv6, endpoints: [{addresses: [10.1.2.3, '2001:DB8::1']}]}",
        "{addressType: FQDN, endpoints: [{addresses: [web, a.b., '']}]}",
        "{addressType: IPv4, ports: [{port: 70000}]}",
        "{addressType: IPv4, endpoints: [{addresses: [10.1.2.3], hints: {forNodes: [{name: a}]}}]}",
        f"{{addressType: IPv4, endpoints: {[{'addresses': ['10.1.2.3']}] * 1001}}}",
        f"{{addressType: IPv4, endpoints: [{{addresses: {['10.1.2.3'] * 101}}}]}}",
        "{addressType: IPv4, endpoints: [{addresses: [10.1.2.3], "
        f"hints: {{forZones: {[{'name': each} for each in 'abcdefghi']}}}}}]}}",
    ],
    "Endpoints": [
        "{subsets: []}",
        "{subsets: [{}, {addresses: [], ports: [{port: 1}]}]}",
        *(
            f"{{subsets: [{{{key}: [{address}]}}]}}"
            for key in ("addresses", "notReadyAddresses")
            for address in (
                "{ip: 1.1.1.1, hostname: A}",
                "{ip: 1.1.1.1, hostname: a.b, nodeName: a.b}",
                "{ip: 1.1.1.1, nodeName: A_}",
                "{ip: 1.1.1.1, nodeName: ''}",
                "{ip: 1.1.1.1, hostname: '', targetRef: {kind: Pod, name: A_, uid: ''}}",
                "{ip: 010.001.2.3}, {ip: '::ffff:1.2.3.4'}, {ip: '2001:DB8::1'}",
                "{ip: 2.2.2.2}, {ip: 1.1.1.1}, {ip: 2.2.2.2}",
                "{ip: junk, hostname: A}, {}",
                "{ip: 0.0.0.0}, {ip: 127.0.0.1}, {ip: 169.254.0.1}, {ip: 224.0.0.1}",
            )
        ),
        *(
            f"{{subsets: [{{addresses: [{{ip: 1.1.1.1}}], notReadyAddresses: [], ports: {each}}}]}}"
            for each in (
                "[]",
                "[{port: 1, name: '', protocol: '', appProtocol: a.b/c}]",
                "[{port: 1, appProtocol: a b}]",
                "[{port: 1, appProtocol: ''}]",
                "[{port: 1, name: a}, {port: 1, name: a}]",
                "[{port: 0}, {port: 70000, name: A_, protocol: tcp}]",
            )
        ),
    ],
    "NetworkPolicy": [
        "{}",
        "{podSelector: {matchLabels: {}}, ingress: [], egress: []}",
        "{ingress: [{from: [], ports: []}], egress: [{}]}",
        "{podSelector: {matchExpressions: [{key: a, operator: In, values: [a b]}]}}",
        "{egress: [{to: [{ipBlock: {cidr: 010.0.0.0/8, except: ['::ffff:10.1.0.0/112']}}]}]}",
        "{egress: [{to: [{ipBlock: {cidr: '::/0', except: [10.0.0.0/8]}}]}]}",
    ],
    "ServiceCIDR": ["{cidrs: ['2001:DB8::/32', '2001:db8::/32']}", "{cidrs: [10.0.0.1/8]}"],
    "Ingress": [
        "{rules: [{host: 01.2.3.4}]}",
        "{rules: [], tls: [], defaultBackend: {resource: {kind: Bucket, name: a}}}",
        "{rules: [{host: ''}], tls: [{hosts: [], secretName: ''}]}",
    ],
    "Pod": [
        "{dnsConfig: {searches: [., _a.b, a_b.c], nameservers: []}, hostNetwork: false}",
        "{dnsConfig: {searches: [a_, _, __a, a._]}}",
        "{dnsPolicy: None, dnsConfig: {searches: ['-']}}",
        "{hostAliases: [{ip: 'fe80::1%eth0', hostnames: [a, B]}]}",
        "{hostIPC: true, securityContext: {sysctls: [{name: kernel.sem, value: '1'}]}}",
        "{hostNetwork: true, hostUsers: false}",
        "{hostNetwork: true, initContainers: [{name: i, image: a, "
        "ports: [{containerPort: 1, hostPort: 2}]}]}",
        "{initContainers: [{name: i, image: a}, {name: j, image: a, "
        "ports: [{containerPort: 1, hostPort: 2}, {containerPort: 3, hostPort: 2}]}]}",
    ],
}
# What a probe or a lifecycle hook does.
HANDLERS = [
    *(
        f"{{httpGet: {{port: 80, httpHeaders: [{header}]}}}}"
        for header in (
            "{name: a b, value: c}",
            "{name: a_b, value: c}",
            '{name: "a\\n", value: c}',
            "{value: c}",
            "{name: X-1}",
            "{name: Host, value: a b}",
            "",
        )
    ),
    "{httpGet: {port: http, host: a b, path: no slash, scheme: HTTPS}}",
    "{httpGet: {port: 80, host: '', path: '', scheme: ''}}",
    "{httpGet: {port: '80', scheme: http}}",
    "{httpGet: {}}",
    "{httpGet: {port: 80}, tcpSocket: {port: 0}}",
    "{tcpSocket: {port: a, host: ''}}",
    "{tcpSocket: {port: 70000}}",
    "{tcpSocket: {port: ''}}",
    "{grpc: {port: 80, service: a b}}",
    "{grpc: {port: 0}}",
    "{sleep: {seconds: 1}}",
    "{}",
]
_BALANCED = (
    "{type: LoadBalancer, externalTrafficPolicy: Local, healthCheckNodePort: 30002, "
    "clusterIP: 10.96.0.50, ports: [{name: a, port: 80, nodePort: 30001}]}"
)
# A kind and the spec of a stored object; specs that replace it, and that are merged into it.
UPDATES = [
    ("Service", _BALANCED, [
        "{type: LoadBalancer, externalTrafficPolicy: Local, ports: [{name: a, port: 81}]}",
        "{type: NodePort, ports: [{name: b, port: 80}]}",
        "{type: ClusterIP}",
        "{externalTrafficPolicy: Cluster}",
        "{healthCheckNodePort: 30003}",
        "{clusterIP: 10.96.0.51}",
        "{type: ExternalName, externalName: a.b}",
        "{allocateLoadBalancerNodePorts: false, ports: [{name: a, port: 80}]}",
    ]),
    ("Service", "{clusterIP: None}", [
        "{ipFamilyPolicy: SingleStack}", "{ipFamilies: [IPv4]}", "{selector: {a: b}}",
    ]),
    ("Service", "{type: ExternalName, externalName: a}", ["{type: NodePort, ports: [{port: 1}]}"]),
    ("EndpointSlice", "{addressType: IPv4}", ["{addressType: IPv6}", "{ports: []}"]),
    ("NetworkPolicy", "{}", ["{podSelector: {}}", "{egress: [{}]}"]),
    ("Ingress", "{rules: [{host: a}]}", ["{rules: [{host: b}]}", "{rules: []}"]),
    ("Pod", "{hostname: a}", [
        "{hostname: b}",
        "{hostname: a, hostAliases: []}", "{initContainers: [{name: i, image: a}]}",
    ]),
    ("ServiceCIDR", "{cidrs: [10.0.0.0/24]}", [
        "{cidrs: [10.0.1.0/24]}", "{cidrs: [10.0.0.0/24, 'fd00::/64']}",
    ]),
]  # fmt: skip
POLICIES = [None, "SingleStack", "PreferDualStack", "RequireDualStack"]
FAMILIES = [None, ["IPv4"], ["IPv6"], ["IPv4", "IPv6"], ["IPv6", "IPv4"]]
IP4, IP6 = "10.96.0.50", "fd00:10:96::50"
CLUSTER_IPS = [None, ["None"], [IP4], [IP6], [IP4, IP6], [IP6, IP4], [IP6, "fd00:10:96::51"]]
# What only the real server has, in the groups that both serve.
NOT_SERVED = {"v1 pods/resize", "storage.k8s.io/v1 volumeattributesclasses"}
# What later releases of Kubernetes have.
AHEAD = {
    "admissionregistration.k8s.io/v1 mutatingadmissionpolicies",
    "admissionregistration.k8s.io/v1 mutatingadmissionpolicybindings",
}


@contextlib.contextmanager
def both_servers(directories: pytest.TempPathFactory, ip_family: str) -> Iterator[Servers]:
    with (
        real_api_server(directories.mktemp("real"), ip_family, rbac=True) as real,
        our_api_server(directories.mktemp("ours"), ip_family) as ours,
    ):
        both = Servers(ours, real)
        both.prepare()
        yield both


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    with both_servers(tmp_path_factory, "ipv4") as both:
        yield both


@pytest.fixture(scope="module", params=SERVICE_RANGES)
def family_servers(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Servers]:
    """Servers for each ``ipFamily`` of the cluster file."""
    if request.param == "ipv4":
        yield request.getfixturevalue("servers")
        return
    with both_servers(tmp_path_factory, request.param) as both:
        yield both


def manifest(kind: str, text: str) -> dict[str, Any]:
    fields = yaml.safe_load(text)
    if kind == "Pod":
        fields["containers"] = [{"name": "a", "image": "a:1"}]
    return {
        "metadata": {"name": NAME},
        **(fields if kind.startswith("Endpoint") else {"spec": fields}),
    }


@pytest.mark.parametrize("kind", OBJECTS)
def test_generated_objects(servers: Servers, kind: str) -> None:
    @seed(1)
    @settings(
        max_examples=EXAMPLES,
        phases=[Phase.generate],
        deadline=None,
        suppress_health_check=list(HealthCheck),
    )
    @given(OBJECTS[kind])
    def compare(obj: dict[str, Any]) -> None:
        assert servers.create(kind, obj) == []

    compare()


@pytest.mark.parametrize("kind", EDGE_CASES)
def test_edge_cases(servers: Servers, kind: str) -> None:
    found = {text[:200]: servers.create(kind, manifest(kind, text)) for text in EDGE_CASES[kind]}
    assert {text: each for text, each in found.items() if each} == {}


@pytest.mark.parametrize(
    "place", ["livenessProbe", "readinessProbe", "startupProbe", "postStart", "preStop"]
)
def test_probes_and_hooks(servers: Servers, place: str) -> None:
    found = {}
    for text in HANDLERS:
        pod, field = manifest("Pod", "{}"), {place: yaml.safe_load(text)}
        pod["spec"]["containers"][0] |= field if place.endswith("Probe") else {"lifecycle": field}
        found[text] = servers.create("Pod", pod)
    assert {text: each for text, each in found.items() if each} == {}


@pytest.mark.parametrize(("kind", "old", "changes"), UPDATES, ids=[each[0] for each in UPDATES])
def test_updates(servers: Servers, kind: str, old: str, changes: list[str]) -> None:
    sent = [(method, manifest(kind, text)) for text in changes for method in ("PUT", "PATCH")]
    assert servers.update(kind, manifest(kind, old), sent) == []


def test_a_write_rejects_what_a_dry_run_only_warns_about(servers: Servers) -> None:
    for text in ("{type: NodePort, ports: [{port: 1, nodePort: 80}]}", "{clusterIP: 10.96.0.1}"):
        service = manifest("Service", text)
        service["spec"].setdefault("ports", [{"port": 1}])
        assert [each.send("POST", COLLECTIONS["Service"], service).status for each in servers] == [
            422,
            422,
        ]
        dry = servers.ours.send("POST", f"{COLLECTIONS['Service']}?dryRun=All", service)
        assert "without a dry run this request fails" in dry.warnings[0]


def test_version(servers: Servers) -> None:
    ours, real = (each.send("GET", "/version").body for each in servers)
    assert ours.keys() == real.keys()
    numbers = [key for key in real if key.lower().endswith(("major", "minor"))]
    assert [ours[key] for key in numbers] == [real[key] for key in numbers]


@pytest.mark.thorough("ipv6")
def test_the_default_range_and_its_first_address(family_servers: Servers) -> None:
    def essence(obj: dict[str, Any]) -> list[Any]:
        conditions = obj.get("status", {}).get("conditions", ())
        timeless = [{**each, "lastTransitionTime": ""} for each in conditions]
        obj["spec"].pop("ports", None)
        return [obj["metadata"].get("labels"), obj["spec"], timeless]

    service = "/api/v1/namespaces/default/services/kubernetes"
    first = family_servers.real.send("GET", service).body["spec"]["clusterIP"]
    for path in (
        service,
        f"{COLLECTIONS['ServiceCIDR']}/kubernetes",
        f"{COLLECTIONS['IPAddress']}/{first}",
    ):
        ours, real = (essence(each.send("GET", path).body) for each in family_servers)
        assert ours == real


def service_with(
    policy: str | None, families: list[str] | None, ips: list[str] | None, **more: Any
) -> dict[str, Any]:
    spec = {"ipFamilyPolicy": policy, "ipFamilies": families, "clusterIPs": ips}
    spec |= {"clusterIP": ips and ips[0], "ports": [{"port": 80}], **more}
    return {"metadata": {"name": NAME}, "spec": {key: spec[key] for key in spec if spec[key]}}


@pytest.mark.thorough("ipv6")
def test_ip_families_of_new_services(family_servers: Servers) -> None:
    services = [service_with(*each) for each in itertools.product(POLICIES, FAMILIES, CLUSTER_IPS)]
    for policy, families in itertools.product(POLICIES, FAMILIES):
        services.append(service_with(policy, families, ["None"], selector={"a": "b"}))
    edges = ("FD00:10:96:0::51", "fd00:10:96::", "fd00:10:96::ffff", "fd00:10:96::1:0")
    services += [service_with(None, None, [ip]) for ip in edges]
    found = {str(each["spec"]): family_servers.create("Service", each) for each in services}
    assert {spec: each for spec, each in found.items() if each} == {}


@pytest.mark.thorough("ipv6-*")
@pytest.mark.parametrize("policy", ["SingleStack", "PreferDualStack"])
@pytest.mark.parametrize("is_headless", [False, True], ids=["addressed", "headless"])
def test_changes_of_ip_families(family_servers: Servers, policy: str, is_headless: bool) -> None:
    ranges = family_servers.real.send("GET", f"{COLLECTIONS['ServiceCIDR']}/kubernetes").body
    own = [IP6 if ":" in each else IP4 for each in ranges["spec"]["cidrs"]][::-1]
    own = ["None"] if is_headless else own[: 1 if policy == "SingleStack" else 2]
    old = service_with(policy, None, own, selector={"a": "b"})
    ips = [None] if is_headless else [None, own[:1], [IP6, IP4], [IP6, "10.96.0.51"], [IP4, IP6]]
    new = [
        service_with(*x, selector={"a": "b"}) for x in itertools.product(POLICIES, FAMILIES, ips)
    ]
    new.append(service_with(None, None, None, type="ExternalName", externalName="a"))
    changes = [*itertools.product(("PUT", "PATCH"), new)]
    assert family_servers.update("Service", old, changes) == []


def test_discovery(servers: Servers) -> None:
    ours, real = (
        [
            "v1",
            *(
                v["groupVersion"]
                for g in each.send("GET", "/apis").body["groups"]
                for v in g["versions"]
            ),
        ]
        for each in servers
    )
    shared = [each for each in ours if each in real]
    assert shared == [each for each in real if each != "resource.k8s.io/v1"]

    def resources(client: Client) -> dict[str, Any]:
        return {
            f"{version} {each['name']}": {
                **each,
                "storageVersionHash": "storageVersionHash" in each,
            }
            for version in shared
            for each in client.send("GET", f"/api{'s' * ('/' in version)}/{version}").body[
                "resources"
            ]
        }

    here, there = map(resources, servers)
    assert there.keys() - here.keys() == NOT_SERVED
    assert here.keys() - there.keys() == AHEAD
    both = here.keys() & there.keys()
    assert [each for key in both for each in differences(here[key], there[key], key)] == []


def test_requests_are_counted_with_the_same_labels(servers: Servers) -> None:
    path = "/api/v1/namespaces/default/podtemplates"
    template = {"spec": {"containers": [{"name": "a", "image": "a"}]}}
    obj = {"metadata": {"name": "a"}, "template": template}
    found = []
    for server in servers:
        server.send("POST", f"{path}?dryRun=All", obj)
        server.send("POST", path, obj)
        for each in (path, f"{path}/a", f"{path}/b", "/api/v1/podtemplates", f"{path}/a/typo/x"):
            server.send("GET", each)
        server.send("PATCH", f"{path}/a", {})
        server.send("DELETE", f"{path}/a")
        families = text_string_to_metric_families(server.send("GET", "/metrics").body.decode())
        found.append(
            {
                (each.name, *sorted(each.labels.items()))
                for family in families
                if family.name in ("apiserver_request", "apiserver_request_duration_seconds")
                for each in family.samples
                if each.labels.get("resource") == "podtemplates"
            }
        )
    assert found[0] == found[1] != set()


@pytest.mark.parametrize(
    "paths",
    [
        [".spec.color", ".spec.tags.any"],
        [".spec.size"],
        [".spec.nope"],
        [".metadata.name"],
        ["spec.color"],
        [".spec.color[0]"],
        [".spec.color", ".spec.color"],
        [""],
        [f".spec.tags.n{number}" for number in range(9)],
    ],
    ids=str,
)
def test_selectable_fields_are_validated(servers: Servers, paths: list[str]) -> None:
    fields = {
        "color": {"type": "string"},
        "size": {"type": "object"},
        "tags": {"type": "object", "additionalProperties": {"type": "integer"}},
    }
    schema = {"type": "object", "properties": {"spec": {"type": "object", "properties": fields}}}
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    definition = {
        "metadata": {"name": "pools.example.org"},
        "spec": {
            "group": "example.org",
            "scope": "Cluster",
            "names": {"plural": "pools", "kind": "Pool"},
            "versions": [version | {"selectableFields": [{"jsonPath": each} for each in paths]}],
        },
    }
    path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions?dryRun=All"

    def verdict(server: Client) -> tuple[int, list[tuple[str, str]]]:
        response = server.send("POST", path, definition)
        causes = response.body.get("details", {}).get("causes", [])
        return response.status, [(each["field"], each["reason"]) for each in causes]

    assert verdict(servers.ours) == verdict(servers.real)


# The last test, because its definitions and policies stay on the real server.
def test_generated_requests(servers: Servers, tmp_path: Path) -> None:
    with our_api_server(tmp_path, **OUR_SETTINGS) as ours:
        both = Servers(ours, servers.real)
        for each in both:
            install(each)
        with contextlib.closing(Judge(both)) as judge:
            results = judge.results(map(generate, range(250)))
            if any(result.differences for result in results):
                pytest.fail(judge.report(results, reduces=False), pytrace=False)
