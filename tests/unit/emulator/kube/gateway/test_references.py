"""References to backends and certificates, and the ReferenceGrants that permit them."""

from __future__ import annotations

import pytest

from podwire.emulator.kube.gateway.references import (
    Backend,
    GatewaySnapshot,
    certificate_problem,
    resolve_backend,
)
from tests.support.gateway_snapshots import (
    endpoint_slice,
    https,
    ready_service,
    service,
    snapshot_of,
    with_metadata,
)
from tests.support.gateways import GROUP, Object, backend, gateway, grant, listener, resource, route


def resolved(reference: Object, *objects: Object) -> Backend:
    return resolve_backend(snapshot_of(*objects), route("r"), reference, ("grpc",))


def test_a_backend_is_in_the_namespace_of_its_route_and_has_weight_1() -> None:
    objects = *ready_service("web"), *ready_service("far/web", "10.2.0.9")
    assert resolved(backend("web"), *objects) == Backend(
        "default", "web", port=80, weight=1, problem=None, endpoints=(("10.2.0.5", 3000),)
    )
    assert resolved(backend("web", weight=0), *objects).weight == 0


def test_endpoints_that_are_not_ready_get_no_requests() -> None:
    endpoints = endpoint_slice(
        "web",
        "10.2.0.1",
        {"addresses": ["10.2.0.2"], "conditions": {"ready": False, "serving": True}},
        # An unknown state counts as ready, and only the first address counts.
        {"addresses": ["10.2.0.3", "10.2.0.4"]},
        {"addresses": []},
    )
    assert resolved(backend("web"), service("web"), endpoints).endpoints == (
        ("10.2.0.1", 3000),
        ("10.2.0.3", 3000),
    )


def test_the_endpoints_of_all_slices_of_the_service_are_sorted_and_distinct() -> None:
    first = with_metadata(endpoint_slice("web", "10.2.0.3", "10.2.0.2"), name="first")
    second = endpoint_slice("web", "10.2.0.2", "10.2.0.1")
    other = endpoint_slice("api", "10.2.0.9")
    endpoints = resolved(backend("web"), service("web"), first, second, other).endpoints
    assert endpoints == (("10.2.0.1", 3000), ("10.2.0.2", 3000), ("10.2.0.3", 3000))


@pytest.mark.parametrize(
    ("name", "slice_port", "numbers"),
    [
        ("http", {"name": "http", "port": 1}, [1]),
        ("http", {"name": "http", "port": 65535}, [65535]),
        ("http", {"name": "http", "port": 0}, []),
        ("http", {"name": "http", "port": 65536}, []),
        ("http", {"name": "http"}, []),
        ("http", {"name": "admin", "port": 9}, []),
        ("http", {"port": 9}, []),
        (None, {"name": "", "port": 9}, [9]),
        ("", {"port": 9}, [9]),
    ],
)
def test_the_endpoint_port_is_the_valid_one_with_the_name_of_the_service_port(
    name: str | None, slice_port: Object, numbers: list[int]
) -> None:
    web = service("web", {"name": "other", "port": 81}, {"name": name, "port": 80})
    endpoints = endpoint_slice("web", "10.2.0.1", ports=[{"name": "other", "port": 7}, slice_port])
    assert [port for _, port in resolved(backend("web"), web, endpoints).endpoints] == numbers


@pytest.mark.parametrize(
    ("reference", "reason", "message"),
    [
        (backend("gone"), "BackendNotFound", "the Service default/gone does not exist"),
        ({"port": 80}, "BackendNotFound", "the Service default/ does not exist"),
        (backend("web", port=81), "BackendNotFound", "the Service default/web has no TCP port 81"),
        (backend("web", port=53), "BackendNotFound", "the Service default/web has no TCP port 53"),
        ({"name": "web"}, "BackendNotFound", "the Service default/web has no TCP port 0"),
        (
            backend("alias"),
            "BackendNotFound",
            "the Service default/alias is of type ExternalName, which has no endpoints",
        ),
        (
            backend("web", port=9),
            "UnsupportedProtocol",
            "the appProtocol grpc of web is not supported",
        ),
        (backend("web", kind="Pod"), "InvalidKind", "the backend web is a Pod, not a Service"),
        (
            backend("web", group="x.io"),
            "InvalidKind",
            "the backend web is a Service.x.io, not a Service",
        ),
    ],
)
def test_an_unusable_backend_has_a_problem_and_no_endpoints(
    reference: Object, reason: str, message: str
) -> None:
    ports = {"port": 53, "protocol": "UDP"}, {"port": 80}, {"port": 9, "appProtocol": "grpc"}
    alias = service("alias", type="ExternalName")
    result = resolved(reference, service("web", *ports), endpoint_slice("web", "10.2.0.1"), alias)
    assert (result.problem, result.endpoints) == ((reason, message), ())


def test_explicit_defaults_and_supported_protocols_are_accepted() -> None:
    web = service("web", {"port": 80, "protocol": "TCP", "appProtocol": "http"})
    assert resolved(backend("web", kind="Service", group=""), web).problem is None


SOURCE = {"group": GROUP, "kind": "HTTPRoute", "namespace": "default"}
TARGET = {"group": "", "kind": "Service"}


@pytest.mark.parametrize(
    ("namespace", "source", "target", "is_permitted"),
    [
        ("far", {}, {}, True),
        ("far", {}, {"name": "web"}, True),
        ("far", {}, {"name": "api"}, False),
        ("far", {}, {"kind": "Secret"}, False),
        ("far", {}, {"group": "x.io"}, False),
        ("far", {"kind": "Gateway"}, {}, False),
        ("far", {"group": ""}, {}, False),
        ("far", {"namespace": "far"}, {}, False),
        ("default", {}, {}, False),
    ],
)
def test_a_grant_in_the_namespace_of_the_target_must_match_both_sides(
    namespace: str, source: Object, target: Object, is_permitted: bool
) -> None:
    spec = {
        "from": [SOURCE | {"namespace": "third"}, SOURCE | source],
        "to": [TARGET | {"name": "third"}, TARGET | target],
    }
    tested = resource("ReferenceGrant", f"{namespace}/tested", **spec)
    unrelated = grant("elsewhere", "HTTPRoute", "Service"), grant("far", "Gateway", "Service")
    result = resolved(
        backend("web", namespace="far"), *ready_service("far/web"), *unrelated, tested
    )
    if is_permitted:
        assert (result.problem, result.endpoints) == (None, (("10.2.0.5", 3000),))
    else:
        assert result.endpoints == ()
        assert result.problem == (
            "RefNotPermitted",
            "no ReferenceGrant in the namespace far lets HTTPRoutes of the namespace default "
            "refer to the Service web",
        )


def test_a_denied_reference_does_not_reveal_whether_the_service_exists() -> None:
    reference = backend("web", namespace="far")
    assert resolved(reference) == resolved(reference, *ready_service("far/web"))


@pytest.mark.parametrize(
    ("references", "reason", "message"),
    [
        ([], "InvalidCertificateRef", "an HTTPS listener needs tls.certificateRefs"),
        ([{"name": "cert"}], None, None),
        ([{"name": "cert", "namespace": "granted"}], None, None),
        (
            [{"name": "cert"}, {"name": "gone"}],
            "InvalidCertificateRef",
            "the Secret default/gone does not exist",
        ),
        (
            [{"name": "cert", "kind": "ConfigMap"}],
            "InvalidCertificateRef",
            "the certificate cert is a ConfigMap, not a Secret",
        ),
        (
            [{"name": "cert", "namespace": "far"}],
            "RefNotPermitted",
            "no ReferenceGrant in the namespace far lets Gateways of the namespace default refer "
            "to the Secret cert",
        ),
    ],
)
def test_each_certificate_must_be_a_usable_secret_that_the_gateway_may_read(
    references: list[Object], reason: str | None, message: str | None
) -> None:
    snapshot = snapshot_of(
        grant("granted", "Gateway", "Secret"), grant("far", "HTTPRoute", "Secret")
    )
    secure = listener("tls", 443, "HTTPS", tls={"certificateRefs": references})
    assert certificate_problem(snapshot, gateway("edge"), secure) == (reason and (reason, message))


def test_a_snapshot_without_access_to_secrets_trusts_them() -> None:
    snapshot = GatewaySnapshot(lambda _: ())
    assert certificate_problem(snapshot, gateway("edge"), https("tls", secret="any")) is None


def test_the_controller_of_its_class_makes_a_gateway_built_in() -> None:
    gateways = [gateway("edge", of_class=name) for name in ("podwire", "other", "missing")]
    assert [*map(snapshot_of().is_built_in, gateways)] == [True, False, False]
