"""Default roles, tokens, and the permissions for a write's content, against the real server."""

from __future__ import annotations

import base64
import contextlib
import http.client
import json
import re
import ssl
from pathlib import Path
from typing import TYPE_CHECKING, Any

import jwt
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from podwire.agents.apiserver.authentication.claims import ISSUER
from podwire.agents.apiserver.rbac.core.defaults import RECORDED
from tests.support.apiserver.api_comparison import our_api_server
from tests.support.apiserver.api_servers import TOKEN
from tests.support.apiserver.default_roles import default_roles
from tests.support.apiserver.real_apiserver import real_api_server, why_missing
from tests.support.harness import wait_for

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.support.apiserver.real_apiserver import Client

    Both = tuple[Client, Client]

pytestmark = [pytest.mark.slow, pytest.mark.skipif(bool(why_missing()), reason=why_missing())]

DEFAULT = "/api/v1/namespaces/default"
RBAC, POLICIES = "rbac.authorization.k8s.io", "admissionregistration.k8s.io"
CERTIFICATES = "certificates.k8s.io"
UID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Both]:
    """Our server and the real one, with the accounts ``a`` and ``b`` and objects to bind to."""
    with (
        real_api_server(tmp_path_factory.mktemp("real"), rbac=True) as real,
        our_api_server(tmp_path_factory.mktemp("ours"), "ipv4", rbac=True) as ours,
    ):
        containers = [{"name": "c", "image": "i"}]
        pod = {"nodeName": "x", "serviceAccountName": "a", "containers": containers}
        for client in (ours, real):
            for path, name, more in (
                (f"{DEFAULT}/serviceaccounts", "a", {}),
                (f"{DEFAULT}/serviceaccounts", "b", {}),
                ("/api/v1/nodes", "x", {}),
                (f"{DEFAULT}/secrets", "x", {}),
                (f"{DEFAULT}/pods", "x", {"spec": pod}),
            ):
                assert client.send("POST", path, {"metadata": {"name": name}, **more}).status == 201
        yield ours, real


def masked(value: Any) -> Any:
    return json.loads(UID.sub("UID", json.dumps(value)))


def bound(kind: str, **more: str) -> dict[str, Any]:
    return {"spec": {"boundObjectRef": {"apiVersion": "v1", "kind": kind, "name": "x", **more}}}


def review(client: Client, token: str, *audiences: str) -> Any:
    body = {"spec": {"token": token, "audiences": audiences}}
    return masked(client.send("POST", "/apis/authentication.k8s.io/v1/tokenreviews", body).body)[
        "status"
    ]


def test_the_recorded_roles_are_those_of_the_real_server(servers: Both) -> None:
    recorded = json.loads(RECORDED.read_bytes())
    assert default_roles(servers[1]) == recorded
    served = default_roles(servers[0])
    different = {each["metadata"]["name"] for each in recorded if each not in served}
    # Those are aggregated, and these are also bound to the one user of all controllers.
    assert {each for each in different if not each.startswith("system:controller:")} == {
        "admin", "edit", "view",
    }  # fmt: skip


@pytest.mark.parametrize(
    ("account", "body"),
    [
        ("a", {}),
        ("a", {"spec": {"audiences": ["vault", "x"], "expirationSeconds": 2**32}}),
        *(("a", {"metadata": {key: "z"}}) for key in ("name", "namespace", "uid")),
        *(("a", {"spec": {"expirationSeconds": seconds}}) for seconds in (0, 599, 2**32 + 1)),
        *(("a", bound(kind)) for kind in ("Pod", "Secret", "Node", "ConfigMap")),
        *(("a", bound("Pod", **{key: "z/z"})) for key in ("uid", "apiVersion")),
        *(("a", bound("Secret", name=name)) for name in ("", "z")),
        ("b", bound("Pod")),
        ("z", {}),
    ],
    ids=str,
)
def test_a_token_is_issued_and_reviewed_alike(servers: Both, account: str, body: Any) -> None:
    def outcome(client: Client) -> Any:
        code, said, _ = client.send("POST", f"{DEFAULT}/serviceaccounts/{account}/token", body)
        if code != 201:
            return code, masked(said["message"])
        wanted = ((), ("vault",), ("y", "x", ISSUER))
        return said["spec"], [review(client, said["status"]["token"], *each) for each in wanted]

    assert outcome(servers[0]) == outcome(servers[1])


def test_a_listed_token_is_only_for_the_api_server(servers: Both) -> None:
    for client in servers:
        assert review(client, TOKEN, "vault") == {"user": {}, "error": "invalid bearer token"}
        assert review(client, TOKEN, "vault", ISSUER)["audiences"] == [ISSUER]


def test_the_published_key_verifies_a_token(servers: Both) -> None:
    found = []
    for client in servers:
        document = client.send("GET", "/.well-known/openid-configuration").body
        assert document.pop("jwks_uri").endswith("/openid/v1/jwks")
        keys = jwt.PyJWKSet.from_json(client.send("GET", "/openid/v1/jwks").body)
        token = client.send("POST", f"{DEFAULT}/serviceaccounts/a/token", {}).body["status"][
            "token"
        ]
        key = keys[jwt.get_unverified_header(token)["kid"]]
        claims = jwt.decode(token, key, audience=ISSUER, issuer=document.pop("issuer"))
        found.append((document, claims["sub"]))
    assert found[0] == found[1]


def code_for(client: Client, user: str, method: str, path: str, body: Any) -> int:
    """Return the status code of a user's request; a PATCH with a kind is a server-side apply."""
    patch = "apply-patch+yaml" if "kind" in body else "merge-patch+json"
    headers = {"Authorization": f"Bearer {TOKEN}", "Impersonate-User": user}
    headers["Content-Type"] = f"application/{patch if method == 'PATCH' else 'json'}"
    context = ssl.create_default_context(cafile=client.ca)
    connection = http.client.HTTPSConnection("127.0.0.1", client.port, timeout=60, context=context)
    with contextlib.closing(connection):
        connection.request(method, f"{path}?fieldManager=test", json.dumps(body), headers)
        return connection.getresponse().status


def grant(client: Client, user: str, *rules: str) -> None:
    """Give a user rules of the form ``verbs;group;resources;names``, and wait for their effect."""
    parts = [rule.split(";") for rule in rules]
    listed = [
        {"verbs": v.split(), "apiGroups": [g], "resources": r.split(), "resourceNames": n.split()}
        for v, g, r, n in parts
    ]
    role, subject = {"kind": "ClusterRole", "name": user}, {"kind": "User", "name": user}
    for plural, content in (
        ("clusterroles", {"rules": [*listed, {"verbs": ["get"], "nonResourceURLs": ["/granted"]}]}),
        ("clusterrolebindings", {"roleRef": role, "subjects": [subject]}),
    ):
        body = {"metadata": {"name": user}, **content}
        assert client.send("PUT", f"/apis/{RBAC}/v1/{plural}/{user}", body).status == 201
    wait_for("the role applies", lambda: code_for(client, user, "GET", "/granted", {}) == 404, 60)


def test_escalate_with_names_applies_to_requests_that_have_one(servers: Both) -> None:
    roles = f"/apis/{RBAC}/v1/namespaces/default/roles"
    rules = [{"verbs": ["get"], "apiGroups": [""], "resources": ["pods"]}]
    for client in servers:
        grant(client, "eve", f"create update patch;{RBAC};roles;", f"escalate;{RBAC};roles;a b c")
        codes = []
        for method, name in (("POST", "a"), ("PUT", "b"), ("PATCH", "c"), ("PUT", "d")):
            body = {"apiVersion": f"{RBAC}/v1", "kind": "Role", "metadata": {"name": name}}
            path = roles if method == "POST" else f"{roles}/{name}"
            codes.append(code_for(client, "eve", method, path, body | {"rules": rules}))
        assert codes == [403, 201, 201, 403]


def test_deciding_on_a_certificate_request_needs_a_verb_for_its_signer(servers: Both) -> None:
    builder = x509.CertificateSigningRequestBuilder(x509.Name.from_rfc4514_string("CN=a"))
    signed = builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256())
    request = base64.b64encode(signed.public_bytes(serialization.Encoding.PEM)).decode()
    spec = {"request": request, "signerName": "a.io/s", "usages": ["client auth"]}
    path = f"/apis/{CERTIFICATES}/v1/certificatesigningrequests"
    parts = "certificatesigningrequests/status certificatesigningrequests/approval"
    writes = f"patch;{CERTIFICATES};{parts};"
    approved, denied = (
        {"conditions": [{"type": t, "status": "True"}]} for t in ("Approved", "Denied")
    )
    for client in servers:
        grant(client, "clerk", writes)
        grant(client, "signer", writes, f"approve sign;{CERTIFICATES};signers;a.io/*")
        assert client.send("POST", path, {"metadata": {"name": "c"}, "spec": spec}).status == 201
        issued = {"certificate": base64.b64encode(Path(client.ca).read_bytes()).decode()}
        for user, subresource, status, code in (
            ("clerk", "approval", approved, 403),
            ("signer", "status", approved, 422),
            ("signer", "approval", approved, 200),
            ("signer", "approval", denied, 422),
            ("clerk", "status", issued, 403),
            ("signer", "status", issued, 200),
            ("signer", "status", {"certificate": None}, 422),
        ):
            got = code_for(client, user, "PATCH", f"{path}/c/{subresource}", {"status": status})
            assert got == code, (user, subresource, status)


def test_the_parameters_of_a_policy_must_be_readable(servers: Both) -> None:
    rule = {"operations": ["CREATE"], "apiGroups": ["x"], "apiVersions": ["v1"], "resources": ["y"]}
    policy = {
        "paramKind": {"apiVersion": "v1", "kind": "ConfigMap"},
        "matchConstraints": {"resourceRules": [rule]},
        "validations": [{"expression": "true"}],
    }

    def binding(policy: str, **reference: Any) -> dict[str, Any]:
        reference["parameterNotFoundAction"] = "Deny"
        return {"policyName": policy, "validationActions": ["Deny"], "paramRef": reference}

    for client in servers:
        grant(client, "one", f"*;{POLICIES};*;", "get;;configmaps;x")
        grant(client, "all", f"*;{POLICIES};*;", "get;;configmaps;")
        for user, ending, spec, code in (
            ("one", "ies", policy, 422),
            ("all", "ies", policy, 201),
            ("one", "ybindings", binding("p", name="y"), 422),
            ("all", "ybindings", binding("p", selector={}), 422),
            ("all", "ybindings", binding("missing", name="x"), 422),
            ("one", "ybindings", binding("p", name="x"), 201),
        ):
            path = f"/apis/{POLICIES}/v1/validatingadmissionpolic{ending}"
            got = code_for(client, user, "POST", path, {"metadata": {"name": "p"}, "spec": spec})
            assert got == code, (user, spec)


@pytest.mark.parametrize(
    ("metadata", "attributes"),
    [
        ({}, {}),
        ({"namespace": "x"}, {}),
        ({"name": "x"}, {}),
        ({}, {"namespace": "x"}),
        ({}, {"labelSelector": {}}),
        ({}, {"labelSelector": {"rawSelector": "a", "requirements": [{"key": "a"}]}}),
        ({}, {"fieldSelector": {"requirements": [{"key": "", "operator": "In"}]}}),
        ({}, {"fieldSelector": {"requirements": [{"key": "a b", "operator": "New"}]}}),
    ],
    ids=str,
)
def test_a_review_is_validated_alike(servers: Both, metadata: Any, attributes: Any) -> None:
    path = "/apis/authorization.k8s.io/v1/namespaces/default/localsubjectaccessreviews"
    spec = {"user": "u", "resourceAttributes": {"namespace": "default", **attributes}}
    ours, real = (
        (code, [cause["field"] for cause in said.get("details", {}).get("causes", ())])
        for code, said, _ in (
            client.send("POST", path, {"metadata": metadata, "spec": spec}) for client in servers
        )
    )
    assert ours == real
