"""What the aggregation layer decides: conditions, headers, the order of groups, documents."""

from __future__ import annotations

import json
from typing import Any

import pytest

from podwire.agents.apiserver.aggregation.core import availability, schemas
from podwire.agents.apiserver.aggregation.core.documents import aggregated, resources_in
from podwire.agents.apiserver.aggregation.core.groups import (
    Served,
    in_order,
    local_service,
    served_elsewhere,
    served_here,
)
from podwire.agents.apiserver.aggregation.core.identity import passed_on, trust, user_headers
from podwire.agents.apiserver.aggregation.registration import needs_registration
from podwire.agents.apiserver.config import UserInfo
from podwire.agents.apiserver.storage.entries import Entry
from tests.support.apiserver.extension_server import BASE, GROUP, OPENAPI, RESOURCES, VERSION

Obj = dict[str, Any]
REFERENCE = {"namespace": "wardle", "name": "api"}
SERVICE: Obj = {"spec": {"type": "ClusterIP", "ports": [{"name": "https", "port": 443}]}}


def endpoints(**subset: Any) -> Obj:
    return {"subsets": [subset]}


@pytest.mark.parametrize(
    ("port", "service", "behind", "reason", "message"),
    [
        (443, None, None, "ServiceNotFound", 'service/api in "wardle" is not present'),
        (444, SERVICE, None, "ServicePortError",
         'service/api in "wardle" is not listening on port 444'),
        (443, SERVICE, None, "EndpointsNotFound",
         'cannot find endpoints for service/api in "wardle"'),
        (443, SERVICE, {}, "MissingEndpoints",
         'endpoints for service/api in "wardle" have no addresses with port name "https"'),
        (443, SERVICE, endpoints(notReadyAddresses=[{"ip": "10.2.0.1"}], ports=[{"name": "https"}]),
         "MissingEndpoints",
         'endpoints for service/api in "wardle" have no addresses with port name "https"'),
        (443, SERVICE, endpoints(addresses=[{"ip": "10.2.0.1"}], ports=[{"name": "metrics"}]),
         "MissingEndpoints",
         'endpoints for service/api in "wardle" have no addresses with port name "https"'),
    ],
)  # fmt: skip
def test_a_service_without_usable_endpoints_is_unavailable(
    port: int, service: Obj | None, behind: Obj | None, reason: str, message: str
) -> None:
    found = availability.objection(REFERENCE, port, service, behind)
    assert found == {
        "type": "Available", "status": "False", "reason": reason, "message": message,
    }  # fmt: skip


def test_a_service_with_endpoints_or_an_external_name_is_usable() -> None:
    ready = endpoints(addresses=[{"ip": "10.2.0.1"}], ports=[{"name": "https", "port": 6443}])
    assert availability.objection(REFERENCE, 443, SERVICE, ready) is None
    outside = {"spec": {"type": "ExternalName", "externalName": "localhost"}}
    assert availability.objection(REFERENCE, 8443, outside, None) is None


def test_a_condition_remembers_when_its_status_changed() -> None:
    new: Obj = {"metadata": {"name": "v1.a"}, "status": {"conditions": [{"type": "Other"}]}}
    failed = availability.failed_discovery("https://10.3.0.1:443/apis/a/v1", "EOF")
    first = availability.with_condition(new, failed, "1")
    again = availability.with_condition(
        first, availability.failed_discovery("https://10.3.0.1:443/apis/a/v1", "refused"), "2"
    )
    passed = availability.with_condition(again, availability.passed(), "3")
    times = [each["status"]["conditions"][1]["lastTransitionTime"] for each in (first, again)]
    assert times == ["1", "1"]
    assert passed["status"]["conditions"] == [
        {"type": "Other"},
        {
            "type": "Available",
            "status": "True",
            "reason": "Passed",
            "message": "all checks passed",
            "lastTransitionTime": "3",
        },
    ]
    assert availability.with_condition(passed, availability.passed(), "4") is passed


def test_an_extension_server_gets_the_user_identity_but_no_credentials() -> None:
    user = UserInfo("jane", ("dev", "system:authenticated"), extra=(("example.com/a b%", ("1",)),))
    sent = [
        ("Accept", "application/json"),
        ("authorization", "Bearer secret"),
        ("X-Remote-User", "admin"),
        ("x-remote-group", "system:masters"),
        ("X-Remote-Extra-Scopes", "all"),
        ("X-Remote-Uid", "1"),
        ("Impersonate-User", "jane"),
        ("Sec-WebSocket-Protocol", "base64url.bearer.authorization.k8s.io.c2VjcmV0, v5.channel"),
    ]
    assert passed_on(sent, user) == [
        ("Accept", "application/json"),
        ("Sec-WebSocket-Protocol", "v5.channel"),
        ("X-Remote-User", "jane"),
        ("X-Remote-Group", "dev"),
        ("X-Remote-Group", "system:authenticated"),
        ("X-Remote-Extra-example.com%2Fa%20b%25", "1"),
    ]
    only_token = [("Sec-WebSocket-Protocol", "base64url.bearer.authorization.k8s.io.c2VjcmV0")]
    assert passed_on(only_token, user) == user_headers(user)


def test_the_authentication_config_map_has_the_cas_and_header_names() -> None:
    data = trust("CLIENTS", "FRONT")["data"]
    assert (data["client-ca-file"], data["requestheader-client-ca-file"]) == ("CLIENTS", "FRONT")
    lists = {key: json.loads(value) for key, value in data.items() if value.startswith("[")}
    assert lists == {
        "requestheader-allowed-names": ["front-proxy-client"],
        "requestheader-extra-headers-prefix": ["X-Remote-Extra-"],
        "requestheader-group-headers": ["X-Remote-Group"],
        "requestheader-username-headers": ["X-Remote-User"],
    }


def test_groups_are_ordered_by_priority_and_versions_by_maturity() -> None:
    here = [("apiregistration.k8s.io", "v1"), ("batch", "v1"), ("apps", "v1"), ("", "v1")]
    here += [("autoscaling", "v1"), ("autoscaling", "v2")]
    custom = [("stable.example.com", v) for v in ("v1beta1", "v1", "v2alpha1", "v1beta2", "first")]
    served = [served_here(*each) for each in (*custom, *here)]
    served += [Served("top.example.com", "v1", 19000, 1), Served("a.example.com", "v1", 1000, 15)]
    assert in_order(served) == {
        "apiregistration.k8s.io": ["v1"],
        "top.example.com": ["v1"],
        "": ["v1"],
        "apps": ["v1"],
        "autoscaling": ["v2", "v1"],
        "batch": ["v1"],
        "stable.example.com": ["v1", "v1beta2", "v1beta1", "v2alpha1", "first"],
        "a.example.com": ["v1"],
    }


def test_a_builtin_group_has_a_local_api_service() -> None:
    apps = local_service(served_here("apps", "v1"))
    assert apps["metadata"]["name"] == "v1.apps"
    assert apps["metadata"]["labels"] == {"kube-aggregator.kubernetes.io/automanaged": "onstart"}
    assert served_elsewhere(apps) == Served("apps", "v1", 17800, 15)
    assert served_elsewhere({"spec": {"group": "a", "version": "v1"}}) == Served("a", "v1", 0, 0)


def test_only_groups_that_upstream_has_are_registered() -> None:
    stored = {"v1.apps": Entry("v1.apps", b'{"metadata":{}}', 1)}
    own = {"v1.apps", "v1.apiregistration.k8s.io", "v1beta1.metrics.k8s.io"}
    assert not needs_registration(own, stored)
    assert needs_registration({*own, "v1.batch"}, stored)
    label = b'{"metadata":{"labels":{"kube-aggregator.kubernetes.io/automanaged":"true"}}}'
    gone = {"v1.example.com": Entry("v1.example.com", label, 2)}
    assert needs_registration(own, stored | gone)
    assert not needs_registration({*own, "v1.example.com"}, stored | gone)


def test_a_resource_list_becomes_aggregated_discovery() -> None:
    found = aggregated(resources_in({"resources": RESOURCES}), GROUP, VERSION)
    kind = {"group": GROUP, "version": VERSION, "kind": "Flunder"}
    assert found == [
        {
            "resource": "flunders",
            "responseKind": kind,
            "scope": "Namespaced",
            "singularResource": "flunder",
            "verbs": ["create", "delete", "get", "list", "watch"],
            "shortNames": ["fl"],
            "categories": ["all"],
            "subresources": [{"subresource": "status", "responseKind": kind, "verbs": ["get"]}],
        }
    ]
    for wrong in ([], {"resources": 1}, {"resources": [{"kind": "A"}]}):
        with pytest.raises(ValueError, match="not an APIResourceList"):
            resources_in(wrong)


def test_an_openapi_v2_document_is_converted_to_v3() -> None:
    document = schemas.only(schemas.read(json.dumps(OPENAPI).encode()), BASE)
    assert sorted(document["components"]["schemas"]) == ["example.Flunder", "example.FlunderSpec"]
    reference = document["components"]["schemas"]["example.Flunder"]["properties"]["spec"]
    assert reference == {"$ref": "#/components/schemas/example.FlunderSpec"}
    (post,) = (item["post"] for item in document["paths"].values())
    assert post["parameters"] == [{"name": "dryRun", "in": "query", "schema": {"type": "string"}}]
    assert post["responses"]["201"]["content"]["application/json"]["schema"] == {
        "$ref": "#/components/schemas/example.Flunder"
    }
    with pytest.raises(ValueError, match="not an OpenAPI document"):
        schemas.read(b"[]")


def test_an_openapi_v3_document_is_converted_for_old_clients() -> None:
    reference = {"$ref": "#/components/schemas/b"}
    wrapped = {"type": "object", "properties": {"spec": {"default": {}, "allOf": [reference]}}}
    operation = {"x-kubernetes-action": "post", "x-kubernetes-group-version-kind": {"kind": "A"}}
    document = {
        "paths": {"/a": {"post": operation, "get": {}}, "/b": {"get": {}}},
        "components": {"schemas": {"a": wrapped}},
    }
    definitions, paths = schemas.plain(document)
    assert definitions["a"]["properties"]["spec"] == {"default": {}, **reference}
    assert paths == {"/a": {"post": {"parameters": [], **operation}}}
