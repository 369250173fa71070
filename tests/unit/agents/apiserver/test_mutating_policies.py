"""MutatingAdmissionPolicies, evaluated by a running API server."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from tests.support.apiserver.admission import GROUP, MAPS, PODS, Client, Hooks, client_of, patch
from tests.support.apiserver.api_servers import api_server

if TYPE_CHECKING:
    from pathlib import Path

Obj = dict[str, Any]
POLICIES, BINDINGS = (f"{GROUP}/mutatingadmissionpolic{each}" for each in ("ies", "ybindings"))
WIDGETS = "/apis/example.com/v1/namespaces/default/widgets"


async def bind(
    client: Client, name: str, *mutations: str, resource: str = "configmaps", **fields: Any
) -> None:
    """A policy and its binding; fields that begin with ``binding_`` are the latter's."""
    rule = {
        "operations": ["CREATE", "UPDATE"], "apiGroups": ["*"], "apiVersions": ["*"],
        "resources": [resource],
    }  # fmt: skip
    own = {key[8:]: value for key, value in fields.items() if key.startswith("binding_")}
    spec = {
        "matchConstraints": {"resourceRules": [rule]},
        "reinvocationPolicy": "Never",
        "mutations": [
            {"patchType": "JSONPatch", "jsonPatch": {"expression": each}}
            if each.startswith("[")
            else {"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": each}}
            for each in mutations
        ],
        **{key: value for key, value in fields.items() if not key.startswith("binding_")},
    }
    made = await client.create(POLICIES, name, spec=spec)
    assert made["kind"] == "MutatingAdmissionPolicy", made
    made = await client.create(BINDINGS, name, spec={"policyName": name, **own})
    assert made["kind"] == "MutatingAdmissionPolicyBinding", made


def labelled(name: str, value: str) -> str:
    return f"Object{{metadata: Object.metadata{{labels: {{'{name}': {value}}}}}}}"


async def test_policies_change_objects_before_webhooks_see_them(tmp_path: Path) -> None:
    async with api_server(tmp_path) as server, client_of(server) as client:
        count = "string(int(object.metadata.labels['n']) + 1)"
        first = "has(object.data) ? object.data.size() : 0"
        await bind(client, "a", labelled("n", count), reinvocationPolicy="IfNeeded")
        await bind(
            client, "b",
            labelled("n", count),
            "[JSONPatch{op: 'add', path: '/data', value: {'was': string(variables.size)}}]",
            variables=[{"name": "size", "expression": first}],
        )  # fmt: skip
        hooks = Hooks()
        label = {"op": "add", "path": "/metadata/labels/hook", "value": "yes"}
        hooks.answers["/label"] = lambda request: patch(label)
        async with hooks.served(server):
            hook = hooks.hook(server, "label", "configmaps")
            await client.create(f"{GROUP}/mutatingwebhookconfigurations", "m", webhooks=[hook])
            made = await client.create(MAPS, "x", metadata={"labels": {"n": "0"}})
            # a, b, the webhook, and a once more.
            assert hooks.asked[0][1]["object"]["metadata"]["labels"] == {"n": "2"}
            assert made["metadata"]["labels"] == {"n": "3", "hook": "yes"}
            assert made["data"] == {"was": "0"}
            assert made["metadata"]["uid"]

            # What is only tried is changed, too.
            dry = {"metadata": {"name": "y", "labels": {"n": "5"}}}
            tried = await client.ask("POST", MAPS, dry, dryRun="All")
            assert tried["metadata"]["labels"]["n"] == "8"
            assert (await client.ask("GET", f"{MAPS}/y"))["code"] == 404
        await client.ask("DELETE", f"{GROUP}/mutatingwebhookconfigurations/m")
        changed = await client.ask("PATCH", f"{MAPS}/x", {"data": {"a": "1"}})
        assert (changed["data"], changed["metadata"]["labels"]["n"]) == ({"was": "2"}, "6")
        assert (await client.ask("DELETE", f"{MAPS}/x"))["status"] == "Success"


async def test_a_failing_policy_reports_its_name_and_the_error(tmp_path: Path) -> None:
    async with api_server(tmp_path) as server, client_of(server) as client:
        await bind(client, "p", labelled("a", "object.data.none"), labelled("b", "'c'"))
        refused = await client.create(MAPS, "x", data={"a": "b"})
        failed = labelled("a", "object.data.none")
        text = (
            f"policy 'p' with binding 'p' denied request: expression '{failed}' resulted in error: "
            "no such key: none"
        )
        assert refused == {
            "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
            "message": text, "reason": "Invalid", "code": 403,
            "details": {"name": "x", "kind": "configmaps", "causes": [{"message": text}]},
        }  # fmt: skip
        await client.ask("PATCH", f"{POLICIES}/p", {"spec": {"failurePolicy": "Ignore"}})
        made = await client.create(MAPS, "x", data={"a": "b"})
        assert made["metadata"]["labels"] == {"b": "c"}
        await client.ask("DELETE", f"{BINDINGS}/p")
        assert "labels" not in (await client.create(MAPS, "y"))["metadata"]

        await bind(client, "q", "Object{spec: Object.spec{selector: Object.spec.selector{}}}",
                   resource="deployments")  # fmt: skip
        pod = {"containers": [{"name": "c", "image": "nginx"}]}
        spec = {
            "selector": {"matchLabels": {"a": "b"}},
            "template": {"metadata": {"labels": {"a": "b"}}, "spec": pod},
        }
        workloads = "/apis/apps/v1/namespaces/default/deployments"
        refused = await client.create(workloads, "web", spec=spec)
        assert refused["message"] == (
            "policy 'q' with binding 'q' denied request: error applying patch: invalid "
            "ApplyConfiguration: may not mutate atomic arrays, maps or structs: .spec.selector"
        )

        # An unknown field is a separate error, regardless of the failure policy.
        wrong = "[JSONPatch{op: 'add', path: '/spec/nodes', value: 1}]"
        await bind(client, "r", wrong, resource="pods", failurePolicy="Ignore")
        refused = await client.create(PODS, "p", spec=pod)
        text = 'Internal error occurred: strict decoding error: unknown field "spec.nodes"'
        assert (refused["code"], refused["message"]) == (500, text)


async def test_parameters_and_custom_resources(tmp_path: Path) -> None:
    async with api_server(tmp_path) as server, client_of(server) as client:
        schema = {
            "type": "object",
            "properties": {
                "spec": {
                    "type": "object",
                    "properties": {
                        "size": {"type": "integer"},
                        "parts": {
                            "type": "array",
                            "x-kubernetes-list-type": "map",
                            "x-kubernetes-list-map-keys": ["id"],
                            "items": {
                                "type": "object",
                                "required": ["id"],
                                "properties": {"id": {"type": "string"}},
                            },
                        },
                    },
                }
            },
        }
        version = {
            "name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema},
        }  # fmt: skip
        names = {"plural": "widgets", "singular": "widget", "kind": "Widget"}
        definition = {
            "group": "example.com", "scope": "Namespaced", "names": names, "versions": [version],
        }  # fmt: skip
        path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
        assert (await client.create(path, "widgets.example.com", spec=definition))["spec"]

        part = "Object.spec.parts{id: params.spec.parts[0].id}"
        await bind(
            client, "p", f"Object{{spec: Object.spec{{parts: [{part}]}}}}", resource="widgets",
            paramKind={"apiVersion": "example.com/v1", "kind": "Widget"},
            matchConditions=[{"name": "c", "expression": "!has(object.metadata.labels)"}],
            binding_paramRef={"selector": {}, "parameterNotFoundAction": "Deny"},
        )  # fmt: skip
        refused = await client.create(WIDGETS, "one", spec={"size": 1})
        assert (refused["reason"], refused["message"]) == (
            "Forbidden",
            "policy 'p' with binding 'p' denied request: failed to configure binding: no params "
            "found for policy binding with `Deny` parameterNotFoundAction",
        )
        # A policy is there for each object of its parameters.
        await client.ask("PATCH", f"{BINDINGS}/p", {"spec": {"policyName": "none"}})
        for name in ("a", "b"):
            given = {"metadata": {"labels": {"is": "parameter"}}, "spec": {"parts": [{"id": name}]}}
            assert (await client.create(WIDGETS, name, **given))["spec"]
        await client.ask("PATCH", f"{BINDINGS}/p", {"spec": {"policyName": "p"}})
        made = await client.create(WIDGETS, "one", spec={"size": 1, "parts": [{"id": "b"}]})
        assert made["spec"] == {"size": 1, "parts": [{"id": "b"}, {"id": "a"}]}

        await client.ask("DELETE", f"{POLICIES}/p")
        kind = {"apiVersion": "example.com/v1", "kind": "Gadget"}
        await bind(client, "q", labelled("a", "'b'"), paramKind=kind)
        refused = await client.create(MAPS, "x")
        assert refused["message"] == (
            'policy "q" denied request: failed to configure policy: failed to find resource '
            "referenced by paramKind: 'example.com/v1, Kind=Gadget'"
        )


async def test_a_mutation_can_complete_an_invalid_object(tmp_path: Path) -> None:
    async with api_server(tmp_path) as server, client_of(server) as client:
        workloads = "/apis/apps/v1/namespaces/default/deployments"
        template = {
            "metadata": {"labels": {"a": "b"}},
            "spec": {"containers": [{"name": "c", "image": "nginx"}]},
        }
        await bind(client, "other", labelled("a", "'b'"))
        refused = await client.create(workloads, "web", spec={"template": template})
        assert "spec.selector: Required value" in refused["message"]
        selector = (
            "[JSONPatch{op: 'add', path: '/spec/selector', value: "
            "Object.spec.selector{matchLabels: object.spec.template.metadata.labels}}]"
        )
        await bind(
            client, "selector", selector, resource="deployments",
            matchConditions=[{"name": "none", "expression": "!has(object.spec.selector)"}],
        )  # fmt: skip
        made = await client.create(workloads, "web", spec={"template": template})
        assert made["spec"]["selector"] == {"matchLabels": {"a": "b"}}
        assert made["metadata"]["generation"] == 1
        replaced = {"metadata": {"name": "web"}, "spec": {"template": template, "replicas": 2}}
        changed = await client.ask("PUT", f"{workloads}/web", replaced)
        assert (changed["spec"]["selector"], changed["spec"]["replicas"]) == (
            {"matchLabels": {"a": "b"}},
            2,
        )
        # A Scale is a separate object.
        most = "Object{spec: Object.spec{replicas: [object.spec.replicas, 3].min()}}"
        await bind(client, "most", most, resource="deployments/scale")
        for method, scale in (
            ("PATCH", {"spec": {"replicas": 9}}),
            ("PUT", {"metadata": {"name": "web"}, "spec": {"replicas": 8}}),
        ):
            scaled = await client.ask(method, f"{workloads}/web/scale", scale)
            assert scaled["spec"] == {"replicas": 3}
        refused = await client.create(workloads, "other", spec={"template": {"spec": {}}})
        assert "no such key: labels" in refused["message"]


async def test_other_versions_and_a_status_are_changed_as_well(tmp_path: Path) -> None:
    async with api_server(tmp_path) as server, client_of(server) as client:
        schema = {"openAPIV3Schema": {"type": "object"}}
        versions = [
            {"name": name, "served": True, "storage": name == "v2", "schema": schema}
            for name in ("v1", "v2")
        ]
        names = {"plural": "pandas", "singular": "panda", "kind": "Panda"}
        definition = {
            "group": "bears.example.com", "scope": "Cluster", "names": names, "versions": versions,
        }  # fmt: skip
        path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
        await client.create(path, "pandas.bears.example.com", spec=definition)
        rule = {
            "operations": ["*"], "apiGroups": ["bears.example.com"], "apiVersions": ["v1"],
            "resources": ["pandas"],
        }  # fmt: skip
        seen = labelled("seen", "object.apiVersion.split('/')[1]")
        await bind(client, "p", seen, matchConstraints={"resourceRules": [rule]})
        for version in ("v1", "v2"):
            made = await client.create(f"/apis/bears.example.com/{version}/pandas", version)
            assert made["apiVersion"] == f"bears.example.com/{version}"
            assert made["metadata"]["labels"] == {"seen": "v1"}

        condition = "Object.status.conditions{type: 'Odd', message: 'mutated'}"
        await bind(
            client, "s", f"Object{{status: Object.status{{conditions: [{condition}]}}}}",
            resource="namespaces/status",
        )  # fmt: skip
        status = {"status": {"conditions": [{"type": "Odd", "status": "Unknown"}]}}
        changed = await client.ask("PATCH", "/api/v1/namespaces/default/status", status)
        assert changed["status"]["conditions"] == [
            {"type": "Odd", "status": "Unknown", "message": "mutated"}
        ]
