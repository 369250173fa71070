"""The Services that settings and routes name."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.apps.reach.core.named.addresses import MAX_ADDRESSES, Address, addresses_in
from podwire.apps.reach.core.named.assumptions import expects_label, may_be_pod_range
from podwire.apps.reach.core.named.dependencies import (
    Client,
    dependencies,
    resolve,
    unknown_hosts,
)
from podwire.apps.reach.core.named.routes import backends, is_controller, is_for_mesh
from podwire.apps.reach.core.named.settings import ConfigMap
from podwire.apps.reach.core.ranges import prefix
from podwire.emulator.net.addr import Prefix
from tests.support.reach.manifests import obj

SERVICES = {("shop", "api"), ("shop", "db"), ("shop", "shop"), ("ops", "logs")}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("db:5432", "db:5432"),
        ("DB.shop.svc.cluster.local.:5432", "db.shop.svc.cluster.local.:5432"),
        ("http://api/v1 https://api ws://api:81", "api:80 api:443 api:81"),
        ("jdbc:postgresql://db:5432/x redis://db s3://db", "db:5432 db:6379"),
        ("redis://api:6379@db:1 amqp://api:12!a@b@db:2", "db:1 db:2"),
        ("api:1234@tcp(db:3306)/x", "db:3306"),
        ("0@db-0.db:9093,1@db-1.db:9093", "db-0.db:9093 db-1.db:9093"),
        ('["a:1","b:2"] dns:///c:3 dns+d:4', "a:1 b:2 c:3 d:4"),
        ("until nc -z -w 2 db 5432; do", "db:5432"),
        ("db:\n  host: db\n  user: x\n  port: 5432", "db:5432"),
        ("db.host=db\ndb.port=1\napi.port=2", "db:1"),
        ("db.host=db\ndb.port=65536", ""),
        ("a:\n  host: db\nb:\n  port: 1\n- host: db\n- port: 1", ""),
        ("[a]\nhost = db\n[b]\nport = 1", ""),
        ("# db:1\n; db:2\n// db:3\nx: api:4 # db:5", "api:4"),
        ("library/db:16 db:16.2 db:16-alpine db:0 db:65536 db:123456 db:65535", "db:65535"),
        ("$(POD).db:1 ${X}db:2 $db:3 http://api:$(PORT) http://api${X}", ""),
    ],
)
def test_the_forms_of_an_address(text: str, expected: str) -> None:
    assert [f"{each.host}:{each.port}" for each in addresses_in(text)] == expected.split()


@pytest.mark.parametrize(
    ("text", "label", "is_doubtful"),
    [
        ("http://api:1", "API_URL", False),
        ("http://api:1", "CALLBACK_URL", True),
        ("advertised.listeners=A://api:1,B://api:2", "", True),
        ("run --upstream=api:1 --public-url=x", "", False),
        ("echo see http://api:1", "", True),
        ("cache:\n  enabled: false\n  url: http://api:1", "", True),
        ("cache:\n  enabled: true\n  url: http://api:1", "", False),
    ],
)
def test_an_address_that_may_be_unused_is_doubtful(
    text: str, label: str, *, is_doubtful: bool
) -> None:
    assert {each.is_doubtful for each in addresses_in(text, label)} == {is_doubtful}


def test_a_bare_name_with_a_number_needs_a_label_to_be_evident() -> None:
    assert addresses_in("image: db:16") == [Address("db", 16, is_evident=False)]
    assert addresses_in("db:16", "DB_ADDR") == [Address("db", 16, is_evident=True)]


def test_large_texts_are_read_within_limits() -> None:
    assert len(addresses_in(" ".join(f"db:{port}" for port in range(1, 3000)))) == MAX_ADDRESSES
    for unit in ("a", "a.", "://", " ", "nc -z "):
        assert addresses_in(unit * 20_000) == []


@pytest.mark.parametrize(
    ("host", "expected"),
    [
        ("api", ("shop", "api", "")),
        ("api.shop", ("shop", "api", "")),
        ("logs.ops.svc", ("ops", "logs", "")),
        ("logs.ops.svc.corp", ("ops", "logs", "")),
        ("logs.ops.svc.corp.", ("ops", "logs", "")),
        ("db-0.db", ("shop", "db", "db-0")),
        ("logs-0.logs.ops", ("ops", "logs", "logs-0")),
        ("logs", None),
        ("api.", None),
        ("api.shop.example.com", None),
        ("logs.ops.svc.cluster.local", None),
    ],
)
def test_a_name_resolves_by_the_search_path(host: str, expected: object) -> None:
    assert resolve(host, "shop", SERVICES, "corp") == expected


def client(name: str, volume: Any = None, **container: Any) -> Client:
    volumes = [{"name": "config", **(volume or {"configMap": {"name": "config"}})}]
    spec = {"containers": [{"name": "main", "image": name, **container}], "volumes": volumes}
    return Client(name, "shop", spec, "app.yaml:1")


def needs(*clients: Client, **data: str) -> list[str]:
    """Return lines such as ``web,job db:1``; a question mark shows doubt, and 0 is no port."""
    maps = {"shop": {"config": ConfigMap(data, "config.yaml:3")}}
    lines = []
    for each in dependencies(clients, maps, SERVICES, "cluster.local"):
        doubt = "?" if each.is_doubtful else ""
        lines.append(f"{','.join(each.places)} {each.target.service}:{each.target.port}{doubt}")
    return sorted(lines)


def env(**values: Any) -> list[dict[str, Any]]:
    return [
        {"name": name, "value" if isinstance(value, str) else "valueFrom": value}
        for name, value in values.items()
    ]


MOUNT = {"name": "config", "mountPath": "/etc/app"}
ALL_KEYS = [{"configMapRef": {"name": "config"}}]


def test_only_evident_hosts_without_a_service_are_unknown() -> None:
    variables = env(
        KNOWN="http://api",
        TYPO="http://aip.shop.svc:8080",
        CACHE_HOST="cache",
        IMAGE="redis:7",
        OWN="http://localhost:1 http://127.0.0.1:1",
        USE_HOSTNAME="true",
        PUBLIC_URL="http://front",
    )
    unknown = unknown_hosts([client("web", env=variables)], {}, SERVICES, "cluster.local")
    assert set(unknown) == {("shop", "aip.shop.svc"), ("shop", "cache")}
    assert "variable CACHE_HOST" in unknown["shop", "cache"]["web"]


def test_variables_are_expanded_and_paired() -> None:
    variables = env(
        NS={"fieldRef": {"fieldPath": "metadata.namespace"}},
        DB_HOST="db.$(NS)",
        DB_PORT_NUMBER="1",
        API_URL="http://api",
        API_PORT="2",
        NAME="api",
        LOGS_ENABLED="false",
        LOGS_URL="http://logs.ops",
    )
    args = ["$(NAME):3", "$$(NAME):4", "curl ${NAME}:5", "--db-host", "db", "--db-port=6"]

    assert needs(client("web", env=variables, args=args)) == [
        *("web api:0", "web api:2", "web api:3", "web api:5"),
        *("web db:1", "web db:6", "web logs:80?", "web shop:0"),
    ]


def test_an_alternative_has_the_same_setting_and_host_but_another_scheme() -> None:
    variables = env(A="http://api:1 http://api:2 https://api:3 api:4 ws://db:5", B="ws://api:6")
    found = dependencies([client("web", env=variables)], {}, SERVICES, "cluster.local")
    alternatives = {each.target.port: each.alternatives for each in found if each.alternatives}
    assert alternatives == {1: {3}, 2: {3}, 3: {1, 2}}


def test_variables_that_double_each_other_stay_small() -> None:
    doubling = {f"V{number + 1}": f"$(V{number})" * 2 for number in range(30)}
    assert needs(client("web", env=env(V0="x" * 4000, **doubling))) == []


def test_a_config_map_is_matched_by_key() -> None:
    only_b = {"name": "config", "items": [{"key": "b", "path": "file"}]}
    clients = [
        client("ref", env=env(X={"configMapKeyRef": {"name": "config", "key": "a"}})),
        client("items", {"projected": {"sources": [{"configMap": only_b}]}}, volumeMounts=[MOUNT]),
        client("sub", volumeMounts=[MOUNT | {"subPath": "c"}]),
        client("unmounted"),
    ]

    assert needs(*clients, a="db:1", b="db:2", c="db:3") == ["items db:2", "ref db:1", "sub db:3"]


def test_a_command_that_names_one_file_may_ignore_the_others() -> None:
    web = client("web", volumeMounts=[MOUNT], args=["--config=/etc/app/a"])
    assert needs(web, a="db:1", b="db:2") == ["web db:1", "web db:2?"]


def test_dashboards_rules_and_documents_name_nothing() -> None:
    data = {
        "board.json": '{"panels": ["db:1"]}',
        "alerts": "groups:\n- rules:\n  - expr: up{instance='db:2'}",
        "README.md": "db:3",
        "unused.sh": "curl db:4",
    }
    assert needs(client("web", volumeMounts=[MOUNT]), **data) == ["web db:4?"]


def test_workloads_that_share_a_setting_form_one_group() -> None:
    replaced = client("c", envFrom=ALL_KEYS, env=env(X={"secretKeyRef": {"name": "config"}}))
    whole = [client("a", envFrom=ALL_KEYS), client("b", envFrom=ALL_KEYS), replaced]
    copies = [client(name, image="app", env=env(X="db:1")) for name in "abc"]
    programs = [client(name, env=env(X="db:1")) for name in "abc"]

    assert needs(*whole, X="db:1") == ["a,b db:1"]
    assert needs(*copies) == ["a,b,c db:1"]
    assert needs(*copies[:2]) == ["a db:1", "b db:1"]
    assert needs(*programs) == ["a db:1", "b db:1", "c db:1"]


def route(kind: str, **spec: Any) -> dict[str, Any]:
    return obj("", kind, "route", "shop", spec=spec)


def test_the_backends_of_routes() -> None:
    def backend(**port: Any) -> dict[str, Any]:
        return {"service": {"name": "api", "port": port}}

    paths = [{"backend": backend(name="use-annotation")}, {"backend": backend(name="http")}, 7]
    ingress = route(
        "Ingress", defaultBackend=backend(number=80), rules=[{"http": {"paths": paths}}]
    )
    references = [
        {"name": "logs", "namespace": "ops", "port": 514},
        {"name": "api", "port": 1, "weight": 0},
        {"name": "api", "port": 1, "kind": "Bucket"},
        {"name": ["api"], "port": 1},
    ]
    udp = route("UDPRoute", rules=[{"backendRefs": references}, None])

    assert [(*each[1:], each.protocol) for each in (*backends(ingress), *backends(udp))] == [
        ("spec.rules[0].http.paths[1]", "shop", "api", "http", "tcp"),
        ("spec.defaultBackend", "shop", "api", 80, "tcp"),
        ("spec.rules[0].backendRefs[0]", "ops", "logs", 514, "udp"),
    ]


def test_mirrors_that_get_copies_are_backends_and_redirected_backends_are_not() -> None:
    def mirror(name: str, **share: Any) -> dict[str, Any]:
        return {"requestMirror": {"backendRef": {"name": name, "port": 80}, **share}}

    never = [mirror("none", percent=0), mirror("none", fraction={"numerator": 0}), None]
    references = [
        {"name": "moved", "port": 80, "filters": [mirror("own"), {"type": "RequestRedirect"}]},
        {"name": "unused", "port": 80, "weight": 0, "filters": [mirror("none")]},
    ]
    rule = {"filters": [*never, mirror("some", percent=1)], "backendRefs": references}

    assert [(each.rule, each.service) for each in backends(route("HTTPRoute", rules=[rule]))] == [
        ("spec.rules[0].backendRefs[0].filters[0].requestMirror", "own"),
        ("spec.rules[0].filters[3].requestMirror", "some"),
    ]


def test_a_controller_serves_only_its_class_or_gateway() -> None:
    def running(image: str, *args: str) -> dict[str, Any]:
        return {"spec": {"containers": [{"image": image, "args": list(args)}]}}

    nginx = running("example/ingress-nginx/controller:1", "--ingress-class=inner")
    traefik = running("traefik:3", "--providers.kubernetesingress")
    gateway = {"metadata": {"labels": {"gateway.networking.k8s.io/gateway-name": "edge"}}}

    assert is_controller(nginx, route("Ingress", ingressClassName="inner"))
    assert not is_controller(nginx, route("Ingress", ingressClassName="nginx"))
    assert is_controller(
        running("own:1", "--ingress-class", "a"), route("Ingress", ingressClassName="a")
    )
    assert is_controller(traefik, route("Ingress"))
    assert not is_controller(running("traefik:3"), route("Ingress"))
    assert is_controller(gateway, route("HTTPRoute", parentRefs=[{"name": "edge"}]))
    assert not is_controller(gateway, route("HTTPRoute", parentRefs=[{"name": "other"}]))
    assert is_for_mesh(route("HTTPRoute", parentRefs=[{"kind": "Service"}]))
    assert not is_for_mesh(route("HTTPRoute", parentRefs=[{"name": "edge"}]))


def test_a_pair_needs_a_valid_port() -> None:
    for port in ("0", "65536", "http", "9" * 5000):
        assert needs(client("web", env=env(DB_HOST="db", DB_PORT=port))) == ["web db:0"]


def test_the_rules_that_may_match_more_in_a_real_cluster() -> None:
    def admitting(key: str) -> dict[str, Any]:
        peer = {"namespaceSelector": {"matchLabels": {key: "shop"}}}
        return {"spec": {"ingress": [{"from": [peer]}]}}

    assert expects_label(admitting("name"), "shop")
    assert not expects_label(admitting("name"), "ops")
    assert not expects_label(admitting("kubernetes.io/metadata.name"), "shop")
    for cidr, expected in {
        "10.42.0.0/16": True,
        "10.42.0.0/17": False,
        "11.0.0.0/8": False,
    }.items():
        assert may_be_pod_range(prefix(*Prefix.parse(cidr))) == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('{"db":{"host":"db","port":5432},"http":{"port":80}}', [("db", 5432)]),
        ('{"db":{"host":"db"},"http":{"port":80}}', []),
        ("host=db port=5432 user=x", [("db", 5432)]),
        ("Host=db;Port=5432;Database=x", [("db", 5432)]),
        ("host=db port=5432/udp", []),
        ("socket_address:\n  address: db\n  port_value: 5432", [("db", 5432)]),
        ("until pg_isready -h db -p 5432; do sleep 1; done", [("db", 5432)]),
        (
            "<!--\n<url>old:1</url>\n--><url>new:2</url>\n<url>last:3</url>",
            [("new", 2), ("last", 3)],
        ),
        ("/*\nurl = old:1\n*/\npath = /api/*\nurl = new:2", [("new", 2)]),
        ("/*.log {\n}\n<!-- old:1 -->\nurl = new:2", [("new", 2)]),
    ],
)
def test_settings_in_one_line_are_paired_and_long_comments_are_skipped(
    text: str, expected: list[tuple[str, int]]
) -> None:
    assert [address[:2] for address in addresses_in(text)] == expected
