"""A blueprint keeps the faults of a dump, or lists what it has changed."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.controllers.clusterdns.core import COREFILE
from podwire.apps.reach.blueprint.corefile import Source, adapted
from podwire.apps.reach.blueprint.differences import Differences
from podwire.apps.reach.blueprint.readiness import has_gate
from podwire.emulator.net.addr import parse_ip
from tests.support.dumps import (
    Object,
    blueprint_of,
    endpoint_slice,
    exported,
    ingress,
    node,
    obj,
    pod,
    pod_spec,
    service,
    workload,
)
from tests.unit.apps.reach.test_blueprint_plan import of_kind

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.apps.reach.blueprint.plan import Blueprint

WEB = {"app": "web"}
DNS = {"k8s-app": "kube-dns"}
DECLARED = {"ports": [{"containerPort": 8080}]}
PROBED = DECLARED | {"readinessProbe": {"tcpSocket": {"port": 8080}}}


def web(number: int = 2, **spec: Any) -> Object:
    return pod(f"web-{number}", "a", f"10.244.0.{number}", WEB, "ReplicaSet/web", **spec)


def warning(blueprint: Blueprint, part: str) -> str:
    (line,) = (line for line in blueprint.warnings if part in line)
    return line


def adapt(text: str) -> tuple[str | None, str]:
    differences = Differences()
    source = Source("coredns", "/Corefile", {"/Corefile": text}, {})
    corefile = adapted(source, "10.96.0.10", differences)
    return corefile.data["Corefile"] if corefile else None, "\n".join(differences.lines())


@pytest.mark.parametrize(
    ("containers", "outcome"),
    [
        ([PROBED], "closed"),
        ([PROBED | {"args": ["--limit=19090"]}], "closed"),
        ([DECLARED], "open"),
        ([{"ports": [{"containerPort": 9090, "protocol": "UDP"}]}], "open"),
        ([{}], "open"),
        ([{}, PROBED], "open"),
        ([DECLARED | {"args": ["--metrics=:9090"]}], ""),
        ([DECLARED | {"livenessProbe": {"tcpSocket": {"port": 9090}}}], ""),
    ],
)
def test_a_target_port_is_closed_only_if_a_probe_contradicts_it(
    containers: list[Object], outcome: str
) -> None:
    named = [{"name": f"c{at}", "image": "x", **each} for at, each in enumerate(containers)]
    blueprint = blueprint_of(web(containers=named), service("web", WEB, {"port": 9090}))
    arguments = of_kind(blueprint, "Pod")["web-2"]["spec"]["containers"][0]["args"]
    assert ("9090/tcp" not in arguments) == (outcome == "closed")
    guesses = [f"be {outcome}" in line for line in blueprint.warnings if "9090" in line]
    assert guesses == ([True] if outcome else [])


def test_a_replacement_is_unready_only_if_all_pods_are() -> None:
    crashing = web(**pod_spec({"containerPort": 8080}))
    state = {"waiting": {"reason": "CrashLoopBackOff", "message": "hunter2"}}
    crashing["status"]["containerStatuses"] = [{"name": "main", "ready": False, "state": state}]
    for others in ([], [web(3)]):
        blueprint = blueprint_of(crashing, *others)
        copy, *ready = of_kind(blueprint, "Pod").values()
        assert has_gate(copy)
        assert not any(map(has_gate, ready))
        assert copy["spec"]["containers"][0]["args"] == []
        assert "CrashLoopBackOff" in copy["status"]["conditions"][0]["message"]
        assert "hunter2" not in json.dumps(copy)
        assert has_gate(of_kind(blueprint, "ReplicaSet")["web"]["spec"]["template"]) != bool(others)


def test_only_the_slices_of_the_controller_are_created_again() -> None:
    blueprint = blueprint_of(
        web(),
        service("web", WEB, {"port": 80}),
        endpoint_slice("own", "web", "10.244.0.8", "endpointslice-controller.k8s.io"),
        endpoint_slice("extra", "web", "10.244.0.9"),
    )
    assert [*of_kind(blueprint, "EndpointSlice")] == ["extra"]
    assert "left out" in warning(blueprint, "10.244.0.8")
    assert blueprint.stale_endpoints == {parse_ip("10.244.0.9")}
    assert "10.244.0.9" in blueprint.cluster["network"]["reservedCIDRs"]


@pytest.mark.parametrize(
    "line",
    [
        "",
        "forward example.test 10.96.0.10",
        'template IN A a.test {\nanswer "{{ .Name }} 60 IN A 192.0.2.1"\n}',
        r"rewrite name regex (.*)\.a\.test {1}.b.test",
    ],
)
def test_a_supported_corefile_keeps_its_lines(line: str) -> None:
    given = COREFILE.replace("    ready\n", f"    ready\n{line}\n")
    text, warnings = adapt(given)
    assert text is not None
    assert [*map(str.strip, text.splitlines())] == [*map(str.strip, given.splitlines())]
    assert not warnings


@pytest.mark.parametrize(
    ("lines", "listed"),
    [
        ("route53 a.test:Z1 {\naws_access_key a hunter2\n}", "Corefile:2 (route53)"),
        ("forward . tls://192.0.2.1 {\ntls_servername hunter2\n}", "(forward tls_servername)"),
        ("forward corp.test 192.0.2.1 192.0.2.2", "(corp.test 192.0.2.1)"),
        ("bind 192.0.2.1 # hunter2", "(bind)"),
        ("kubernetes b.test {\nendpoint https://192.0.2.1\n}", "(kubernetes endpoint)"),
        ("file /etc/coredns/absent a.test", "(file)"),
    ],
)
def test_what_coredns_lacks_here_is_removed_and_listed(lines: str, listed: str) -> None:
    text, warnings = adapt(f".:53 {{\n{lines}\nkubernetes cluster.local\n}}\n")
    assert text is not None
    assert "kubernetes cluster.local" in text
    assert "192.0.2" not in text
    assert "hunter2" not in text + warnings
    assert listed in warnings
    assert adapt(text)[0] == text


@pytest.mark.parametrize("text", ["", ".:53 {", ". {\nview a\n}\n. {\nlog\n}", "tls://. {\n}"])
def test_an_unusable_corefile_gives_way_to_the_default(text: str) -> None:
    kept, warnings = adapt(text)
    assert kept is None
    assert "default Corefile" in warnings


def test_a_corefile_cannot_import_a_file_of_the_host(tmp_path: Path) -> None:
    (tmp_path / "more").write_text("whoami\n")
    assert adapt(f". {{\nimport {tmp_path}/*\n}}") == (".:53 {\n}\n", "")


def test_the_files_that_dns_pods_mount_are_kept() -> None:
    paths = {"main": "/etc/coredns", "custom": "/etc/coredns/custom"}
    mounts = [{"name": name, "mountPath": path} for name, path in paths.items()]
    spec = {
        "containers": [{"name": "dns", "image": "x", "volumeMounts": mounts}],
        "volumes": [{"name": name, "configMap": {"name": name}} for name in paths],
    }
    text = ". {\nhosts /etc/coredns/NodeHosts\nimport custom/*.override\n}\n"
    data = {"Corefile": text, "NodeHosts": "10.0.0.5 a", "unused": "hunter2"}
    blueprint = blueprint_of(
        pod("kube-system/dns", "a", "10.244.0.9", DNS, **spec),
        obj("ConfigMap", "kube-system/main", data=data),
        obj("ConfigMap", "kube-system/custom", data={"a.override": "rewrite name a.test b.test"}),
    )
    kept = of_kind(blueprint, "ConfigMap")["main"]["data"]
    assert kept.keys() == {"Corefile", "NodeHosts"}
    assert "rewrite name a.test b.test" in kept["Corefile"]


def test_the_corefile_of_a_node_cache_is_not_that_of_cluster_dns() -> None:
    cache = {"Corefile": "cluster.local:53 {\nforward . __PILLAR__CLUSTER__DNS__\n}\n"}
    blueprint = blueprint_of(
        pod("kube-system/kube-dns", "a", "10.244.0.9", DNS),
        obj("ConfigMap", "kube-system/node-local-dns", data=cache),
    )
    assert [*of_kind(blueprint, "ConfigMap")] == ["podwire-dns"]
    assert warning(blueprint, "default Corefile")


def test_a_dns_service_that_misses_its_pods_gets_no_others() -> None:
    wrong = service("kube-system/kube-dns", {"app": "retired"}, {"port": 53, "protocol": "UDP"})
    blueprint = blueprint_of(pod("kube-system/dns", "a", "10.244.0.9", DNS), exported(wrong))
    assert not of_kind(blueprint, "Deployment")


def test_the_older_ingress_of_a_host_is_created_first_and_an_invalid_one_is_listed() -> None:
    new, old = ingress("a", "web.test", "web"), ingress("b", "web.test", "web")
    new["metadata"]["creationTimestamp"] = "2026-01-02T00:00:00Z"
    old["metadata"]["creationTimestamp"] = "2026-01-01T00:00:00Z"
    invalid = obj("Ingress", "c", spec={"rules": 5})
    blueprint = blueprint_of(web(), new, old, invalid, is_interactive=True)
    names = [[each["metadata"]["name"] for each in stage] for stage in blueprint.stages[-2:]]
    assert names == [["b"], ["a"]]
    assert warning(blueprint, "Ingress (default/c)")


def test_whatever_is_not_copied_is_listed_in_a_few_lines() -> None:
    down = node("a", "10.0.0.5")
    down["status"]["conditions"] = [{"type": "Ready", "status": "Unknown"}]
    down["metadata"]["annotations"] = {"projectcalico.org/ASNumber": "65001"}
    balancer = service("web", WEB, {"port": 80}, type="LoadBalancer")
    balancer["metadata"]["annotations"] = {"example.test/internal": "true"}
    blueprint = blueprint_of(
        down,
        web(setHostnameAsFQDN=True),
        balancer,
        *(exported(workload("Deployment", f"idle{at}", replicas=0)) for at in range(9)),
        *(obj("ConfigMap", f"c{at}", data={"a": "b"}) for at in range(9)),
    )
    assert warning(blueprint, "not ready in the dump: a.")
    assert warning(blueprint, "idle3 (0 replicas) and 5 more.")
    assert warning(blueprint, "ConfigMap (9)")
    assert "annotations" in warning(blueprint, "Node fields")
    assert warning(blueprint, "example.test/internal (default/web)")
    assert "default/web" in warning(blueprint, "no address in the dump")
    assert "setHostnameAsFQDN" in warning(blueprint, "Pod fields")


def test_a_dump_of_some_kinds_names_those_that_it_lacks() -> None:
    partial = [node("a", "10.0.0.5"), web(), service("web", WEB, {"port": 80})]
    lacking = "NetworkPolicy, Ingress, ConfigMap, EndpointSlice and Namespace"
    assert lacking in warning(blueprint_of(*partial), "cluster-info")
    rest = obj("ConfigMap", "c"), obj("Namespace", "n"), endpoint_slice("e", "web", "10.244.0.2")
    assert "cluster-info" not in " ".join(blueprint_of(*partial, *rest).warnings)
    assert blueprint_of(workload("Deployment", "web")).warnings == ()
