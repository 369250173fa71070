"""From Ingresses to the configuration of nginx."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.base.patterns import Pattern
from podwire.emulator.kube.client.store import Store
from podwire.emulator.userland.ingress.core.rules import (
    BY_SERVICE,
    Known,
    is_ours,
    read_hosts,
    slices_by_service,
    status_addresses,
    watches_without_class,
)
from podwire.emulator.userland.ingress.core.settings import config_map_warnings
from podwire.emulator.userland.ingress.core.template import FAKE_CERTIFICATE, configuration
from podwire.emulator.userland.nginx.core.build import load
from podwire.emulator.userland.nginx.image_files import DEFAULT_FILES
from podwire.emulator.userland.shell.files import MemoryFiles

if TYPE_CHECKING:
    from podwire.emulator.userland.nginx.core.config import Config

Object = dict[str, Any]
NGINX = "k8s.io/ingress-nginx"
CONFIG, TYPES = "/etc/nginx/nginx.conf", "/etc/nginx/mime.types"


def store(*objects: Object) -> Store:
    found = Store()
    found.index_by(BY_SERVICE, slices_by_service)
    for each in objects:
        found.put(each)
    return found


def known() -> Known:
    """A Service ``web`` with two pods, of which one is ready."""
    ports = [{"name": "http", "port": 80, "targetPort": 8080}]
    labels = {"kubernetes.io/service-name": "web"}
    endpoints = [
        {"addresses": ["10.2.1.2"], "conditions": {"ready": True}},
        {"addresses": ["10.2.1.3"], "conditions": {"ready": False}},
    ]
    piece = {
        "metadata": {"name": "web-1", "namespace": "default", "labels": labels},
        "ports": [{"name": "http", "port": 8080}],
        "endpoints": endpoints,
    }
    service = {"metadata": {"name": "web", "namespace": "default"}, "spec": {"ports": ports}}
    return Known(store(service), store(piece), store())


def ingress(path: str = "/", kind: str = "Prefix", host: str = "a.test", **options: str) -> Object:
    backend = {"service": {"name": "web", "port": {"name": "http"}}}
    paths = [{"path": path, "pathType": kind, "backend": backend}]
    notes = {
        f"nginx.ingress.kubernetes.io/{name.replace('_', '-')}": text
        for name, text in options.items()
    }
    return {
        "metadata": {"name": "one", "namespace": "default", "annotations": notes},
        "spec": {"rules": [{"host": host, "http": {"paths": paths}}]},
    }


def loaded(*ingresses: Object, defaults: dict[str, str] | None = None) -> Config:
    """Load the configuration in the emulated nginx; raise ConfigError if it is rejected."""
    text = configuration(read_hosts(ingresses, known(), defaults), {})
    files = MemoryFiles(
        lambda: 0.0, files={TYPES: DEFAULT_FILES[TYPES], CONFIG: (text.encode(), 0)}
    )
    return load(files, CONFIG, Pattern, prefix="/etc/nginx", extra="", warn=pytest.fail)


def names_of(config: Config, host: str) -> set[tuple[str, str]]:
    (server,) = [each for each in config.servers if host in each.names]
    places = server.own["location"]
    return {(each.args[0] if len(each.args) > 1 else "", each.args[-1]) for each in places}


def test_ready_pods_are_behind_the_port_of_the_service() -> None:
    config = loaded(ingress())
    (group,) = config.groups.values()
    assert [each.args for each in group.block or ()] == [("10.2.1.2:8080",)]
    assert names_of(config, "a.test") == {("", "/")}
    # Requests for any other host get "not found".
    assert names_of(config, "_") == {("", "/")}


@pytest.mark.parametrize(
    ("kind", "places"),
    [
        ("Exact", {("=", "/foo")}),
        ("Prefix", {("=", "/foo"), ("", "/foo/")}),
        ("ImplementationSpecific", {("", "/foo")}),
    ],
)
def test_each_path_type_has_its_locations(kind: str, places: set[tuple[str, str]]) -> None:
    assert names_of(loaded(ingress("/foo", kind)), "a.test") == places | {("", "/")}


def test_rewrites_make_all_paths_of_a_host_expressions() -> None:
    first = ingress("/api(/|$)(.*)", "ImplementationSpecific", rewrite_target="/$2")
    second = ingress("/", "Prefix")
    second["metadata"]["name"] = "two"
    assert names_of(loaded(first, second), "a.test") == {("~*", "^/api(/|$)(.*)"), ("~*", "^/")}


TEXTS = st.text(st.characters(exclude_categories=("Cc", "Cs")), max_size=20)


@given(TEXTS, TEXTS)
def test_what_users_write_stays_text(path: str, target: str) -> None:
    config = loaded(ingress(f"/{path}", "Exact", permanent_redirect=f"http://x/{target}"))
    assert ("=", f"/{path}") in names_of(config, "a.test")
    (server,) = [each for each in config.servers if "a.test" in each.names]
    (place,) = [each for each in server.own["location"] if each.args[0] == "="]
    (answer,) = [each for each in place.block or () if each.name == "return"]
    assert answer.args == ("301", f"http://x/{target}".replace("$", "%24"))
    assert not config.groups.keys() - {"default-web-http"}


def test_the_class_determines_which_controller_serves_an_ingress() -> None:
    def made(name: str, controller: str, **notes: str) -> Object:
        return {
            "metadata": {"name": name, "annotations": notes},
            "spec": {"controller": controller},
        }

    default = {"ingressclass.kubernetes.io/is-default-class": "true"}
    classes = [made("ours", NGINX), made("other", "acme.io/x", **default)]
    plain = ingress()
    assert not is_ours(plain, classes, NGINX, "nginx")
    assert is_ours(plain, [made("ours", NGINX, **default)], NGINX, "nginx")
    plain["spec"]["ingressClassName"] = "ours"
    assert is_ours(plain, classes, NGINX, "nginx")
    plain["spec"]["ingressClassName"] = "other"
    assert not is_ours(plain, classes, NGINX, "nginx")
    old = ingress()
    old["metadata"]["annotations"]["kubernetes.io/ingress.class"] = "nginx"
    assert is_ours(old, classes, NGINX, "nginx")


@pytest.mark.parametrize(("value", "is_served"), [("", True), ("=true", True), ("=false", False)])
def test_an_ingress_without_a_class_is_served_on_request(value: str, is_served: bool) -> None:
    flag = watches_without_class([f"--watch-ingress-without-class{value}", "--v=2"])
    assert is_ours(ingress(), [], NGINX, "nginx", without_class=flag) == is_served
    other = ingress()
    other["spec"]["ingressClassName"] = "other"
    assert not is_ours(other, [], NGINX, "nginx", without_class=flag)


def test_a_published_status_address_is_a_name_or_an_ip() -> None:
    assert status_addresses("localhost,10.0.0.1") == [{"hostname": "localhost"}, {"ip": "10.0.0.1"}]


def test_hosts_without_a_certificate_have_the_fake_one() -> None:
    secured = ingress()
    secured["spec"]["tls"] = [{"hosts": ["a.test"], "secretName": "a"}]
    (_, host) = read_hosts([secured], known())
    assert host.secret == "default/a"
    text = configuration([host], {"default/a": "/x.pem"})
    assert 'ssl_certificate "/x.pem";' in text
    assert "return 308 https://" in text
    assert FAKE_CERTIFICATE in configuration([host], {})


def test_tls_without_hosts_or_rules_leaves_the_default_backend() -> None:
    secured = ingress()
    backend = {"service": {"name": "web", "port": {"name": "http"}}}
    secured["spec"] = {"defaultBackend": backend, "tls": [{"secretName": "a"}]}
    (host,) = read_hosts([secured], known())
    assert [rule.path for rule in host.rules] == ["/"]


@pytest.mark.parametrize("port", [None, -1, 0, 1, 65535, 65536, 70000])
def test_a_slice_with_a_port_out_of_range_is_skipped(port: int | None) -> None:
    objects, labels = known(), {"kubernetes.io/service-name": "web"}
    objects.slices.put(
        {
            "metadata": {"name": "web-2", "namespace": "default", "labels": labels},
            "ports": [{"name": "http"} if port is None else {"name": "http", "port": port}],
            "endpoints": [{"addresses": ["10.2.1.9"]}],
        }
    )
    text = configuration(read_hosts([ingress()], objects), {})
    assert "server 10.2.1.2:8080" in text
    assert ("10.2.1.9" in text) == (port in (1, 65535))


@pytest.mark.parametrize(
    ("key", "value", "other"),
    [
        ("proxy-body-size", "999999999g", "0"),
        ("proxy-body-size", "10737418240", "1k"),
        ("proxy-read-timeout", "999999999", "7"),
        ("proxy-connect-timeout", "3", "7"),
        ("ssl-redirect", "False", "true"),
        ("force-ssl-redirect", "1", "false"),
    ],
)
def test_the_config_map_sets_the_default_of_an_annotation(key: str, value: str, other: str) -> None:
    def text(annotation: str, default: str) -> str:
        obj = ingress(**({key: annotation} if annotation else {}))
        if key == "ssl-redirect":
            obj["spec"]["tls"] = [{"secretName": "a"}]
        defaults = {key: default} if default else {}
        loaded(obj, defaults=defaults)
        return configuration(read_hosts([obj], known(), defaults), {})

    assert text("", value) == text(value, "") != text("", "")
    assert text(other, value) == text(other, "") != text("", value)
    assert text("5 x;", value) == text("", value)
    assert text("", "5 x;") == text("", "")
    assert not [*config_map_warnings({key: value})]
    assert "its value must be" in next(config_map_warnings({key: "5 x;"}))


def test_keys_that_ingress_nginx_reads_only_from_annotations_are_no_defaults() -> None:
    data = {"rewrite-target": "/x", "app-root": "/x"}
    assert read_hosts([ingress()], known(), data) == read_hosts([ingress()], known())
    assert len([*config_map_warnings(data)]) == 2
