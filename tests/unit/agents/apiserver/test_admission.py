"""Webhooks, policies and Pod Security Standards, evaluated by a running API server."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.support.apiserver.admission import GROUP, MAPS, PODS, Hooks, client_of, patch
from tests.support.apiserver.api_servers import api_server

if TYPE_CHECKING:
    from pathlib import Path


async def test_webhooks_change_and_reject_objects(tmp_path: Path) -> None:
    async with api_server(tmp_path) as server, client_of(server) as client:
        hooks = Hooks()
        label = {"op": "add", "path": "/metadata/labels", "value": {"by": "a"}}
        hooks.answers = {
            "/label": lambda request: patch(label) if request["operation"] == "CREATE" else {},
            # It is called again, as the second one changes the object after it.
            "/count": lambda request: (
                patch({"op": "add", "path": "/data", "value": {"n": str(len(hooks.asked))}})
                if request["object"]
                else {}
            ),
            "/judge": lambda request: {
                "allowed": (request["object"] or request["oldObject"])["metadata"]["name"] != "bad",
                "status": {"code": 403, "message": "no bad ones"},
                "warnings": [f"{request['operation']} {request['userInfo']['username']}"],
            },
        }
        async with hooks.served(server):
            again = hooks.hook(server, "count", "configmaps", reinvocationPolicy="IfNeeded")
            first = [again, hooks.hook(server, "label", "configmaps")]
            await client.create(f"{GROUP}/mutatingwebhookconfigurations", "m", webhooks=first)
            judge = hooks.hook(server, "judge", "configmaps", matchPolicy="Exact")
            path = f"{GROUP}/validatingwebhookconfigurations"
            await client.create(path, "v", webhooks=[judge])

            made = await client.create(MAPS, "good")
            assert (made["metadata"]["labels"], made["data"]) == ({"by": "a"}, {"n": "3"})
            assert client.warnings == ["CREATE tester"]
            assert [path for path, _ in hooks.asked] == ["/count", "/label", "/count", "/judge"]
            sent = hooks.asked[0][1]
            assert "uid" not in sent["object"]["metadata"]
            assert (sent["name"], sent["namespace"], sent["dryRun"]) == ("good", "default", False)
            refused = await client.create(MAPS, "bad")
            text = 'admission webhook "judge.example.com" denied the request: no bad ones'
            assert (refused["code"], refused["message"]) == (403, text)
            await client.ask("DELETE", f"{MAPS}/good")
            assert hooks.asked[-1][1]["object"] is None
            assert client.warnings == ["DELETE tester"]

            # Without side effects, it can be called for a dry run too.
            await client.ask("POST", MAPS, {"metadata": {"name": "dry"}}, dryRun="All")
            assert hooks.asked[-1][1]["dryRun"] is True
            asked = len(hooks.asked)
            await client.create("/api/v1/namespaces/default/secrets", "other")
            assert len(hooks.asked) == asked
        await client.ask("DELETE", f"{GROUP}/mutatingwebhookconfigurations/m")
        gone = await client.create(MAPS, "good")
        assert gone["message"] == (
            'Internal error occurred: failed calling webhook "judge.example.com": failed to call '
            f'webhook: Post "https://127.0.0.1:{hooks.port}/judge?timeout=10s": dial tcp '
            f"127.0.0.1:{hooks.port}: connect: connection refused"
        )
        ignored = {"webhooks": [judge | {"failurePolicy": "Ignore"}]}
        await client.ask("PATCH", f"{path}/v", ignored)
        assert (await client.create(MAPS, "good"))["kind"] == "ConfigMap"


async def test_a_webhook_is_called_only_for_objects_that_it_selects(tmp_path: Path) -> None:
    async with api_server(tmp_path) as server, client_of(server) as client:
        hooks = Hooks()
        hooks.answers["/judge"] = lambda request: {"allowed": False}
        async with hooks.served(server):
            hook = hooks.hook(
                server, "judge", "configmaps",
                objectSelector={"matchLabels": {"judged": "yes"}},
                namespaceSelector={"matchLabels": {"kubernetes.io/metadata.name": "default"}},
                matchConditions=[
                    {"name": "one", "expression": "object.metadata.name.startsWith('a')"}
                ],
            )  # fmt: skip
            # No trusted authority has signed its certificate.
            stranger = hooks.hook(server, "judge", "secrets")
            stranger["clientConfig"]["caBundle"] = ""
            stranger["name"] = "stranger.example.com"
            path = f"{GROUP}/validatingwebhookconfigurations"
            await client.create(path, "v", webhooks=[hook, stranger])
            judged = {"metadata": {"labels": {"judged": "yes"}}}
            assert (await client.create(MAPS, "a"))["kind"] == "ConfigMap"
            assert (await client.create(MAPS, "b", **judged))["kind"] == "ConfigMap"
            other = "/api/v1/namespaces/kube-system/configmaps"
            assert (await client.create(other, "a", **judged))["kind"] == "ConfigMap"
            refused = await client.create(MAPS, "a1", **judged)
            assert refused["message"] == (
                'admission webhook "judge.example.com" denied the request without explanation'
            )
            refused = await client.create("/api/v1/namespaces/default/secrets", "s")
            assert refused["message"].endswith(
                "tls: failed to verify certificate: x509: certificate signed by unknown authority"
            )


async def test_policies_and_pod_security(tmp_path: Path) -> None:
    async with api_server(tmp_path) as server, client_of(server) as client:
        rule = {
            "operations": ["CREATE", "UPDATE"], "apiGroups": ["apps"], "apiVersions": ["v1"],
            "resources": ["deployments"],
        }  # fmt: skip
        policy = {
            "paramKind": {"apiVersion": "v1", "kind": "ConfigMap"},
            "matchConstraints": {"resourceRules": [rule]},
            "variables": [{"name": "most", "expression": "int(params.data.most)"}],
            "validations": [
                {
                    "expression": "object.spec.replicas <= variables.most",
                    "messageExpression": "'at most ' + string(variables.most)",
                },
                {"expression": "authorizer.group('').resource('pods').check('get').allowed()"},
            ],
        }
        wrong = {**policy, "validations": [{"expression": "object.spec.replicas +"}]}
        refused = await client.create(f"{GROUP}/validatingadmissionpolicies", "p", spec=wrong)
        assert "spec.validations[0].expression: Invalid value" in refused["message"]
        await client.create(f"{GROUP}/validatingadmissionpolicies", "p", spec=policy)
        binding = {
            "policyName": "p",
            "validationActions": ["Deny"],
            "paramRef": {"name": "limits", "parameterNotFoundAction": "Deny"},
        }
        await client.create(f"{GROUP}/validatingadmissionpolicybindings", "b", spec=binding)

        pod = {"containers": [{"name": "c", "image": "nginx"}]}
        template = {"metadata": {"labels": {"a": "b"}}, "spec": pod}
        spec = {"selector": {"matchLabels": {"a": "b"}}, "template": template}
        workloads = "/apis/apps/v1/namespaces/default/deployments"
        refused = await client.create(workloads, "web", spec={**spec, "replicas": 1})
        assert "no params found for policy binding" in refused["message"]
        warns = {"spec": {"validationActions": ["Warn"]}}
        await client.ask("PATCH", f"{GROUP}/validatingadmissionpolicybindings/b", warns)
        refused = await client.create(workloads, "web", spec={**spec, "replicas": 1})
        assert "no params found for policy binding" in refused["message"]
        denies = {"spec": {"validationActions": ["Deny"]}}
        await client.ask("PATCH", f"{GROUP}/validatingadmissionpolicybindings/b", denies)
        await client.create(MAPS, "limits", data={"most": "3"})
        refused = await client.create(workloads, "web", spec={**spec, "replicas": 5})
        assert (refused["code"], refused["reason"]) == (422, "Invalid")
        assert refused["message"] == (
            "deployments.apps \"web\" is forbidden: ValidatingAdmissionPolicy 'p' with binding 'b' "
            "denied request: at most 3"
        )
        assert (await client.create(workloads, "web", spec={**spec, "replicas": 3}))["spec"]
        refused = await client.ask("PATCH", f"{workloads}/web", {"spec": {"replicas": 4}})
        assert refused["message"].endswith("at most 3")

        limit = {"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "baseline"}}}
        await client.ask("PATCH", "/api/v1/namespaces/default", limit)
        await client.create("/api/v1/namespaces/default/serviceaccounts", "default")
        refused = await client.create(PODS, "p", spec=pod | {"hostNetwork": True})
        assert refused["message"] == (
            'pods "p" is forbidden: violates PodSecurity "baseline:latest": host namespaces '
            "(hostNetwork=true)"
        )
        assert (await client.create(PODS, "p", spec=pod))["kind"] == "Pod"
        template["spec"] = pod | {"hostPID": True}
        await client.create(workloads, "warned", spec=spec)
        text = 'would violate PodSecurity "baseline:latest": host namespaces (hostPID=true)'
        assert client.warnings[0] == text
        strict = {"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}}
        await client.ask("PATCH", "/api/v1/namespaces/default", strict)
        assert client.warnings[0] == (
            'existing pods in namespace "default" violate the new PodSecurity enforce level '
            '"restricted:latest"'
        )


async def test_a_patch_that_produces_no_valid_object_fails(tmp_path: Path) -> None:
    async with api_server(tmp_path) as server, client_of(server) as client:
        hooks = Hooks()
        async with hooks.served(server):
            hook = hooks.hook(server, "odd", "configmaps")
            await client.create(f"{GROUP}/mutatingwebhookconfigurations", "m", webhooks=[hook])
            for operation, told in (
                ({"op": "add", "path": "/data", "value": 5}, "cannot unmarshal number into Go"),
                ({"op": "add", "path": "/metadata", "value": "x"}, "cannot unmarshal string into"),
                ({"op": "remove", "path": "/none"}, "Unable to remove nonexistent key: none"),
            ):
                answer = patch(operation)
                hooks.answers["/odd"] = lambda request, answer=answer: answer
                refused = await client.create(MAPS, "x")
                assert refused["code"] == 500
                assert told in refused["message"]
            # Unknown fields are lost, and an object stays one of its kind.
            odd = [{"op": "add", "path": f"/{key}", "value": "Secret"} for key in ("kind", "odd")]
            hooks.answers["/odd"] = lambda request: patch(*odd)
            made = await client.create(MAPS, "x")
            assert made["kind"] == "ConfigMap"
            assert "odd" not in made


async def test_the_failure_policy_applies_to_a_url_with_an_invalid_port(tmp_path: Path) -> None:
    async with api_server(tmp_path) as server, client_of(server) as client:
        hook = Hooks().hook(server, "judge", "configmaps")
        hook["clientConfig"]["url"] = "https://127.0.0.1:99999/x"
        path = f"{GROUP}/validatingwebhookconfigurations"
        await client.create(path, "v", webhooks=[hook])
        assert "failed calling webhook" in (await client.create(MAPS, "a"))["message"]
        await client.ask("PATCH", f"{path}/v", {"webhooks": [hook | {"failurePolicy": "Ignore"}]})
        assert (await client.create(MAPS, "a"))["kind"] == "ConfigMap"
