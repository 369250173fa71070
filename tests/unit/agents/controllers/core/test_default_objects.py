"""The objects that controllers create unasked: those of a namespace, DNS and the Ingress proxy."""

from __future__ import annotations

from typing import Any

from podwire.agents.controllers.clusterdns import core as dns
from podwire.agents.controllers.ingress import core as ingress
from podwire.agents.controllers.namespace.core import (
    grace_left_s,
    needs_grace,
    released,
    waits_to_be_emptied,
)
from podwire.agents.controllers.rootcacertpublisher.core import plan_root_ca
from podwire.agents.controllers.serviceaccount.core import plan_account
from podwire.agents.controllers.serviceaccounttoken.core import (
    ACCOUNT_UID,
    lacking_token,
    plan_secrets,
)
from podwire.agents.controllers.shared.core.actions import Create, Plan
from tests.support.cluster.controller_values import Object, condition, obj

READY = obj("n1", labels={"kubernetes.io/os": "linux"}, status={"conditions": [condition("Ready")]})
FILLED = obj("filled") | {"data": {"token": "x"}}


def created(plan: Plan) -> dict[str, Object]:
    """Return the created objects by kind, after checking that users may have created them."""
    creations = [action for action in plan.actions if isinstance(action, Create)]
    assert all(each.unless_exists for each in creations)
    for each in creations:
        assert ("namespace" in each.obj["metadata"]) is each.resource.namespaced
    return {each.obj["kind"]: each.obj for each in creations}


def test_a_live_namespace_gets_a_default_account_and_the_root_certificate() -> None:
    namespace = obj("shop")
    account = created(plan_account(namespace, None))["ServiceAccount"]
    assert account["metadata"] == {"name": "default", "namespace": "shop"}
    config_map = created(plan_root_ca(namespace, None, "pem"))["ConfigMap"]
    assert config_map["data"] == {"ca.crt": "pem"}
    assert plan_account(namespace, account) == plan_root_ca(namespace, config_map, "pem") == Plan()
    for gone in (None, obj("shop", deleting=True)):
        assert plan_account(gone, None) == plan_root_ca(gone, None, "pem") == Plan()


def test_a_changed_root_certificate_is_restored() -> None:
    for data in (None, {"ca.crt": "changed"}):
        [patch] = plan_root_ca(obj("shop"), obj() | {"data": data}, "pem").actions
        assert patch.body == {"data": {"ca.crt": "pem"}}


def test_other_keys_are_removed_from_the_root_certificates_config_map() -> None:
    config_map = obj() | {"data": {"ca.crt": "pem", "extra": "x"}}
    [patch] = plan_root_ca(obj("shop"), config_map, "pem").actions
    assert patch.body == {"data": {"ca.crt": "pem", "extra": None}}


def test_a_deleted_namespace_is_emptied_until_it_loses_this_finalizer() -> None:
    spec = {"finalizers": ["kubernetes", "other"]}
    terminating = obj(spec=spec, deleting=True)
    assert waits_to_be_emptied(terminating)
    assert released(terminating) == obj(spec={"finalizers": ["other"]}, deleting=True)
    for other in (obj(spec=spec), released(terminating), {"metadata": terminating["metadata"]}):
        assert not waits_to_be_emptied(other)


def test_a_token_is_needed_for_each_empty_secret_of_a_living_account() -> None:
    empty, foreign = obj("empty"), obj("foreign", annotations={ACCOUNT_UID: "another"})
    assert lacking_token(obj(), [FILLED, empty, foreign]) == [empty]
    assert lacking_token(None, [empty]) == lacking_token(obj(deleting=True), [empty]) == []


def test_an_account_lists_its_first_secret_and_takes_only_its_own_with_it() -> None:
    def actions(account: Object, *secrets: Object) -> tuple[Any, ...]:
        texts = {"new_name": "new", "tokens": {}, "ca_pem": "pem"}
        return plan_secrets(account, secrets, makes_secrets=True, **texts).actions

    listed = {"secrets": [{"name": "filled"}]}
    assert [each.body for each in actions(obj(), FILLED)] == [listed]
    assert actions(obj() | listed, FILLED) == ()
    own = obj("own", annotations={ACCOUNT_UID: "uid-web"})
    assert [each.name for each in actions(obj(deleting=True), FILLED, own)] == ["own"]


def test_dns_waits_for_one_ready_node_and_three_seconds_for_the_others() -> None:
    def plan(nodes: list[Object], waited_s: float, account: Object | None = None) -> Plan:
        return dns.plan_dns(account, nodes, "10.3.0.10", waited_s)

    assert plan([], 99) == plan([obj("n2")], 99) == plan([READY], 99, obj("coredns")) == Plan()
    assert plan([READY, obj("n2")], 1) == Plan(again_s=2)
    assert plan([READY, obj("n2")], 3) == plan([READY], 0) != Plan()


def test_dns_selects_old_nodes_by_their_beta_label() -> None:
    old = obj("n1", status=READY["status"])
    deployment = created(dns.plan_dns(None, [old], "10.3.0.10", 0))["Deployment"]
    assert deployment["spec"]["template"]["spec"]["nodeSelector"] == {
        "beta.kubernetes.io/os": "linux"
    }


def test_coredns_has_the_ports_probes_and_privileges_of_kubeadms() -> None:
    objects = created(dns.plan_dns(None, [READY], "10.3.0.10", 0))
    service, deployment = objects["Service"], objects["Deployment"]
    template = deployment["spec"]["template"]
    [container] = template["spec"]["containers"]
    ports = [(53, "UDP"), (53, "TCP"), (9153, "TCP")]
    for field in ("port", "targetPort"):
        assert [(each[field], each["protocol"]) for each in service["spec"]["ports"]] == ports
    assert [(each["containerPort"], each["protocol"]) for each in container["ports"]] == ports

    labels = {"k8s-app": "kube-dns"}
    assert service["spec"]["selector"] == template["metadata"]["labels"] == labels
    assert deployment["metadata"]["labels"] == labels
    assert service["metadata"]["labels"]["kubernetes.io/name"] == "CoreDNS"
    assert service["metadata"]["annotations"]["prometheus.io/port"] == "9153"
    assert deployment["spec"]["strategy"]["rollingUpdate"] == {"maxUnavailable": 1}
    assert container["readinessProbe"]["httpGet"]["port"] == 8181
    assert container["livenessProbe"] == {
        "httpGet": {"path": "/health", "port": 8080, "scheme": "HTTP"},
        "initialDelaySeconds": 60,
        "timeoutSeconds": 5,
        "successThreshold": 1,
        "failureThreshold": 5,
    }
    security = container["securityContext"]
    assert security["readOnlyRootFilesystem"]
    assert not security["allowPrivilegeEscalation"]
    assert container["volumeMounts"][0]["readOnly"]


def test_only_the_first_ingress_class_is_the_default() -> None:
    classes = ingress.ingress_classes()
    defaults = [each.obj["metadata"] for each in classes if "annotations" in each.obj["metadata"]]
    assert [each["name"] for each in defaults] == ["podwire"]
    assert all(each.unless_exists for each in classes)


def test_the_ingress_controller_is_installed_once_for_an_ingress_that_it_serves() -> None:
    def installs(*ingresses: Object, is_installed: bool = False) -> bool:
        return ingress.plan_controller(ingresses, is_installed=is_installed) != Plan()

    annotated = {ingress.CLASS_ANNOTATION: "traefik"}
    foreign = obj(spec={"ingressClassName": "traefik"})
    assert installs(foreign, obj())
    assert installs(obj(spec={"ingressClassName": "nginx"}, annotations=annotated))
    assert not installs(foreign, obj(annotations=annotated))
    assert not installs(obj(), is_installed=True)
    assert not installs()


def test_the_ingress_controller_serves_http_and_https_and_may_write_statuses() -> None:
    objects = created(ingress.plan_controller([obj()], is_installed=False))
    [container] = objects["Deployment"]["spec"]["template"]["spec"]["containers"]
    ports = {"http": 80, "https": 443}
    assert {each["name"]: each["containerPort"] for each in container["ports"]} == ports
    service_ports = objects["Service"]["spec"]["ports"]
    assert {each["targetPort"]: each["port"] for each in service_ports} == ports
    health = {"httpGet": {"path": "/healthz", "port": 10254}}
    assert container["readinessProbe"] == health
    assert container["livenessProbe"] == health | {"failureThreshold": 5}
    writable = [each for each in objects["ClusterRole"]["rules"] if "patch" in each["verbs"]]
    assert [each["resources"] for each in writable] == [["ingresses/status"]]
    assert objects["ClusterRoleBinding"]["subjects"][0]["name"] == "ingress-nginx"


def test_a_terminating_namespace_keeps_its_contents_for_five_seconds() -> None:
    namespace = {"metadata": {"deletionTimestamp": "1970-01-01T00:01:40Z"}}
    assert [grace_left_s(namespace, now) for now in (40, 100, 103, 105)] == [0, 5, 2, 0]


def test_only_objects_that_a_manifest_can_list_delay_a_namespace() -> None:
    def needs(plural: str, name: str, **metadata: object) -> bool:
        return needs_grace(plural, {"metadata": {"name": name, **metadata}})

    assert needs("configmaps", "default")
    assert not needs("serviceaccounts", "default")
    assert not needs("events", "web.1")
    assert not needs("pods", "web", ownerReferences=[{"uid": "1"}])
    assert not needs("pods", "web", deletionTimestamp="1970-01-01T00:01:40Z")
