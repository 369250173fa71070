"""What a trace concludes when a request would be served without a change, a rule or a setting."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.model.attempt import Destination, Exchange, Response
from podwire.diagnosis.core.model.finding import Depth, Finding
from podwire.diagnosis.core.servers.alternatives import (
    MAX_ALTERNATIVES,
    Alternative,
    alternatives,
    stage_of,
)
from podwire.diagnosis.core.servers.verdicts import (
    added_backend,
    blame,
    compare,
    may_be_misrouted,
)
from podwire.diagnosis.core.services.membership import TOGETHER_S
from podwire.emulator.kube.gateway.tracing import Decision
from tests.support.diagnosis.edits import START, Delete, annotated, created, edited, with_field
from tests.support.diagnosis.evidence import Fields, api_object, pod, service
from tests.support.diagnosis.servers import (
    ADMIN_IP,
    EDGE_IP,
    NGINX_IP,
    OLD,
    URL,
    WEB_IP,
    admin_pod,
    admin_service,
    alias,
    nginx_ingress,
    reply,
    route,
    site,
)
from tests.support.diagnosis.services import about, attempt, finding, ingress, web_pod, workload
from tests.support.gateways import backend, filter_of, rule

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence

TO_ADMIN = ingress(backend="admin")
CATCH_ALL = ingress("rest", host="", backend="admin")
OLDER = ingress("old", backend="admin", created=OLD)
NO_PODS = finding("scaled-to-zero", "Service/admin", "The Service has no pods.", "Scale it.")
CONFLICT = (
    "Ingress old and Ingress shop both have a rule for shop.test (Prefix /), and Ingress old "
    "takes precedence, so requests go to Service admin instead of Service web"
)
NEW_BACKEND = (
    'Ingress shop, spec.rules[0].http.paths[0].backend.service.name changed from "web" to "admin"'
)


def options(evidence: Evidence, status: int = 404, at: str = NGINX_IP) -> list[Alternative]:
    """Return the alternatives of a request to which the server ``at`` has responded."""
    response = Response(URL, reply(at, status))
    stage = stage_of(attempt(decision=Decision() if at == EDGE_IP else None), response, evidence)
    assert stage is not None
    return alternatives(stage, response, evidence, has_failed=status != 200)


def of_failure(evidence: Evidence, known: Finding | None = None, at: str = NGINX_IP) -> Any:
    """Return the verdict on a 404, given the cause that other layers have found."""
    return blame(options(evidence, at=at)[0], URL, "gets HTTP 404", known, evidence)


def of_success(
    evidence: Evidence, url: Destination = URL, body: str = "console", at: str = NGINX_IP
) -> Any:
    """Return the verdict on a page, if the first alternative gets the page "welcome"."""
    response = Response(url, reply(at, body=body))
    return compare(options(evidence, 200, at)[0], response, reply(WEB_IP, body="welcome"), evidence)


def test_only_some_causes_leave_room_for_a_wrong_rule() -> None:
    crash = finding("pod-crash", "Pod/admin", "It crashes.", "")
    assert not may_be_misrouted(crash)
    assert all(map(may_be_misrouted, (None, NO_PODS, replace(crash, depth=Depth.UNKNOWN))))


# Requests that fail.


@pytest.mark.parametrize("known", [None, replace(NO_PODS, depth=Depth.UNKNOWN)])
def test_a_new_backend_is_blamed_if_the_former_one_serves_the_request(known: Any) -> None:
    found = of_failure(edited(site(ingress()), TO_ADMIN), known)
    assert (found.kind, found.subject) == ("misrouted", about("Ingress/shop"))
    assert found.cause == (
        f"In {NEW_BACKEND}, so the request for shop.test/cart goes to Service admin and gets "
        "HTTP 404; before, it went to Service web, which serves it."
    )
    assert found.remedy.startswith("Undo that change: kubectl patch ingress/shop")
    assert '"value":"web"' in found.remedy


def test_the_state_of_a_service_that_was_never_meant_is_only_a_detail() -> None:
    found = of_failure(edited(site(ingress()), TO_ADMIN), NO_PODS)
    assert found.kind == "misrouted"
    assert found.cause.endswith("which serves it; the Service has no pods.")


def test_a_known_mistake_in_a_rule_keeps_its_cause_and_gets_the_undo() -> None:
    known = finding("ingress-host", "Ingress/shop", "No rule has that host.", "Add one.")
    found = of_failure(edited(site(ingress()), ingress(host="shpo.test")), known)
    assert found.kind == known.kind
    assert found.cause.startswith("No rule has that host; this follows a change: in Ingress shop")
    assert found.remedy.startswith("Undo that change: kubectl patch ingress/shop ")


def test_a_known_cause_yields_only_to_a_change_of_the_routing() -> None:
    assert of_failure(edited(site(ingress()), service("web", target_port=81)), NO_PODS) is None
    assert of_failure(site(nginx_ingress(rewrite_target="/app")), NO_PODS) is None


@pytest.mark.parametrize(
    ("write", "fate", "former", "advice"),
    [
        (Delete(ingress()), "matches no rule", "", "Create the deleted Ingress shop again"),
        (
            ingress("cart", path="/cart", backend="admin"),
            "goes to Service admin by the rule of Ingress cart for shop.test (Prefix /cart)",
            "",
            "Delete the new Ingress cart, with all of its rules: kubectl delete ingress/cart",
        ),
        (
            nginx_ingress(permanent_redirect="http://new.test/"),
            "is redirected to http://new.test/",
            "",
            "Undo that change: kubectl annotate ingress/shop",
        ),
        (
            nginx_ingress(upstream_vhost="inner"),
            "goes to Service web as http://inner/cart",
            " as http://shop.test/cart",
            "Undo that change: kubectl annotate ingress/shop",
        ),
        (
            service("web", target_port=81),
            f"goes to Service web at {WEB_IP}:81",
            f" at {WEB_IP}:80",
            "Undo that change: kubectl patch service/web",
        ),
        (
            web_pod(labels={"app": "other"}),
            "goes to Service web at no endpoint",
            f" at {WEB_IP}:80",
            "Undo that change: kubectl label pod/web-1 --overwrite app=web",
        ),
    ],
)
def test_the_cause_says_what_distinguishes_the_two_requests(
    write: Any, fate: str, former: str, advice: str
) -> None:
    found = of_failure(edited(site(ingress()), write))
    assert found.cause.endswith(
        f"{fate} and gets HTTP 404; before, it went to Service web{former}, which serves it."
    )
    assert found.remedy.startswith(advice)


def test_an_annotation_that_has_never_worked_is_left_to_its_author() -> None:
    evidence = site(annotated(nginx_ingress(rewrite_target="/app")))
    found = of_failure(evidence)
    assert found.cause.startswith(
        "Ingress shop has the annotation nginx.ingress.kubernetes.io/rewrite-target: /app, so"
    )
    assert "otherwise, it would go to Service web as http://shop.test/cart" in found.cause
    assert found.remedy == "Correct or remove that setting; see: kubectl get ingress shop -o yaml"
    assert options(evidence, 200) == []


def test_each_filter_of_a_route_is_tried_alone() -> None:
    header = filter_of("RequestHeaderModifier", set=[{"name": "env", "value": "test"}])
    filtered = rule("web", filters=[filter_of("URLRewrite", hostname="inner"), header])
    evidence = site(route(rule("admin", "/admin"), filtered))
    tried = {
        each.setting: each.otherwise.upstreams[0].url for each in options(evidence, at=EDGE_IP)
    }
    assert tried == {
        "HTTPRoute shop has a URLRewrite filter in rules[1]": URL._replace(
            headers=(("env", "test"),)
        ),
        "HTTPRoute shop has a RequestHeaderModifier filter in rules[1]": URL._replace(
            host="inner", headers=(("Host", "inner"),)
        ),
    }


def test_the_target_of_an_external_name_may_need_its_own_host_name() -> None:
    name = "web.default.svc.cluster.local"
    shop, external = ingress(backend="alias"), alias("alias", f"{name}.")
    found = of_failure(site(shop, external))
    assert found.cause.startswith(
        f"Service alias has the externalName {name}, which does not change the Host header "
        "shop.test, so the request for shop.test/cart goes to Service web as http://shop.test/cart "
    )
    assert found.remedy.endswith(f"--overwrite nginx.ingress.kubernetes.io/upstream-vhost={name}")
    # The annotation would apply to the other rule too.
    shop["spec"]["rules"] += ingress(host="other.test")["spec"]["rules"]
    remedy = of_failure(site(shop, external)).remedy
    assert remedy == f"Use the name {name}, or make the server accept shop.test."


def test_a_former_time_limit_is_tried_only_after_a_timeout() -> None:
    evidence = edited(site(ingress()), nginx_ingress(proxy_read_timeout="1"))
    assert options(evidence, 504)[0].otherwise.timeouts == ""
    assert options(evidence, 404) == []
    assert options(edited(site(ingress()), annotated(ingress())), 504) == []


def test_only_a_few_alternatives_with_servers_are_tried_newest_first() -> None:
    replicas = [web_pod(number) for number in range(1, 9)]
    edits = [with_field(each, "metadata.labels.app", "other") for each in replicas]
    found = options(edited(site(ingress(), *replicas), *edits))
    assert found[0].otherwise.addresses == {"10.244.1.8"}
    assert len(found) == MAX_ALTERNATIVES
    assert options(edited(site(ingress(backend="gone")), ingress())) == []
    assert options(edited(site(), ingress())) == []


FILES = api_object("ConfigMap", "files", data={"page": "1"})
UNMOUNTED = api_object("ConfigMap", "unmounted", data={"page": "1"})
ADMIN = with_field(admin_pod(), "spec.volumes", [{"name": "v", "configMap": {"name": "files"}}])
BYSTANDERS = (UNMOUNTED, workload("db"), admin_service(namespace="test"))


@pytest.mark.parametrize(
    ("write", "is_rule_blamed"),
    [
        (admin_service(sessionAffinity="ClientIP"), False),
        (workload("admin", replicas=0), False),
        (Delete(workload("admin")), False),
        (with_field(ADMIN, "spec.containers.0.image", "httpd:2"), False),
        (with_field(ADMIN, "metadata.labels.tier", "back"), False),
        (with_field(FILES, "data.page", "2"), False),
        (annotated(ADMIN), True),
        (annotated(admin_service()), True),
        (api_object("ConfigMap", "new"), True),
        *((Delete(bystander), True) for bystander in BYSTANDERS),
    ],
)
def test_a_rule_is_not_blamed_if_its_servers_were_edited_later(
    write: Any, is_rule_blamed: bool
) -> None:
    before = site(ingress(), ADMIN, FILES, workload("admin"), *BYSTANDERS)
    assert bool(of_failure(edited(before, TO_ADMIN, write))) == is_rule_blamed
    assert of_failure(edited(before, write, TO_ADMIN))


def test_a_setting_is_blamed_only_if_it_is_newer_than_the_edits_of_its_servers() -> None:
    shop, edit = nginx_ingress(rewrite_target="/app"), service("web", sessionAffinity="ClientIP")
    assert of_failure(edited(site(), shop, edit)) is None
    assert of_failure(edited(site(), edit, shop))


# Two rules for the same requests.


def test_an_older_ingress_that_fails_the_request_is_removed() -> None:
    evidence = site(ingress(), OLDER)
    remedy = "Delete Ingress old, which has no other rule: kubectl delete ingress old"
    cause = f"{CONFLICT}; there, the request gets HTTP 404."
    assert of_failure(evidence) == finding("rule-conflict", "Ingress/old", cause, remedy)
    found = of_failure(evidence, NO_PODS)
    assert (found.cause, found.remedy) == (f"{CONFLICT}; there, the Service has no pods.", remedy)


def test_a_winner_that_was_broken_later_is_repaired_instead() -> None:
    evidence = edited(site(ingress(), OLDER, workload("admin")), workload("admin", replicas=0))
    assert of_failure(evidence, NO_PODS).remedy == "Scale it."
    assert of_failure(evidence).kind == "rule-conflict"


def test_only_the_conflicting_path_is_removed() -> None:
    def remedy(*rules: Fields) -> str:
        return of_failure(site(ingress(), with_field(OLDER, "spec.rules", [*rules]))).remedy

    (own,), (other,) = OLDER["spec"]["rules"], ingress(path="/other")["spec"]["rules"]
    assert remedy(other, own) == (
        "Remove that path from Ingress old: kubectl patch ingress old --type=json "
        """-p '[{"op":"remove","path":"/spec/rules/1"}]'"""
    )
    both = with_field(own, "http.paths", other["http"]["paths"] + own["http"]["paths"])
    assert '"path":"/spec/rules/0/http/paths/1"' in remedy(both)


def test_the_edit_that_took_over_a_host_is_undone_unless_the_host_was_free() -> None:
    former = with_field(OLDER, "spec.rules.0.host", "old.test")
    takeover = of_failure(edited(site(former), ingress(), OLDER))
    assert "HTTP 404; this follows a change: in Ingress old, spec.rules[0].host" in takeover.cause
    assert takeover.remedy.startswith("Undo that change: kubectl patch ingress/old ")
    assert of_failure(edited(site(former), OLDER, ingress())).remedy.startswith("Delete")
    together = site(former, created(ingress(), START - TOGETHER_S))
    assert of_failure(edited(together, OLDER)).remedy.startswith("Delete")


def test_conflicting_routes_get_no_command_that_removes_a_rule() -> None:
    found = of_failure(site(route(), route(rule("admin"), name="first")), at=EDGE_IP)
    assert found.cause.startswith("HTTPRoute first and HTTPRoute shop both have a rule")
    assert found.remedy.startswith("Remove the rule from one of them; see: kubectl get httproute")


@pytest.mark.parametrize(
    ("label", "name", "writes", "advice"),
    [
        (URL.label, "shop", [], "Remove the rule from one of them"),
        ("ingress/old", "old", [], "Remove the rule from one of them"),
        ("ingress/shop", "shop", [], "Delete Ingress old"),
        (URL.label, "shop", [Delete(ingress()), ingress()], "Delete Ingress old"),
        (URL.label, "shop", [annotated(ingress()), Delete(FILES)], "Remove the rule from one"),
    ],
)
def test_a_winner_that_serves_is_wrong_only_if_the_user_means_the_other_ingress(
    label: str, name: str, writes: list[Any], advice: str
) -> None:
    url = URL._replace(label=label, name=name, namespace="default")
    found = of_success(edited(site(ingress(), OLDER, FILES), *writes), url)
    assert found.cause == f"{CONFLICT}."
    assert found.remedy.startswith(advice)


# Requests that get another page.


def test_an_edit_that_leads_to_another_application_may_be_intended() -> None:
    evidence = edited(site(ingress()), TO_ADMIN)
    found = of_success(evidence)
    assert found.cause == (
        "Requests for shop.test/cart now reach Pod admin instead of Pod web-1, and get other "
        f"content, because in {NEW_BACKEND}."
    )
    assert found.remedy.startswith("If that was not intended, undo that change: kubectl patch")
    assert of_success(evidence, body="welcome") is None


@pytest.mark.parametrize(("at", "subject"), [(NGINX_IP, "Ingress/shop"), (ADMIN_IP, "Service/web")])
def test_a_new_selector_is_named_with_and_without_a_proxy(at: str, subject: str) -> None:
    found = of_success(edited(site(ingress()), service("web", selector={"app": "admin"})), at=at)
    assert found.subject == about(subject)
    assert "because in Service web, spec.selector.app changed" in found.cause


def test_a_new_version_is_no_other_application() -> None:
    version = pod("web-v2", ip="10.244.0.4"), service("web-v2", ip="10.96.0.22")
    assert of_success(edited(site(ingress(), *version), ingress(backend="web-v2"))) is None


def test_the_same_servers_are_not_compared_with_themselves() -> None:
    assert options(edited(site(ingress()), nginx_ingress(rewrite_target="/app")), 200) == []


def test_a_return_to_an_earlier_state_is_a_repair() -> None:
    assert of_success(edited(site(TO_ADMIN), ingress(), TO_ADMIN)) is None
    cart = ingress("cart", path="/cart")
    assert of_success(edited(site(TO_ADMIN), cart, Delete(cart))) is None


@pytest.mark.parametrize("write", [Delete(ingress()), ingress(host="shpo.test")])
def test_a_request_that_falls_back_to_a_catch_all_is_a_problem(write: Any) -> None:
    found = of_success(edited(site(CATCH_ALL), ingress(), write))
    assert (found.kind, found.subject, found.is_note) == ("misrouted", about("Ingress/rest"), False)
    assert "rule of Ingress rest for any host (Prefix /) and gets other content" in found.cause


@pytest.mark.parametrize(
    ("general", "specific"),
    [
        ({"path": "/"}, {"path": "/cart"}),
        ({"path": "/cart"}, {"path": "/cart", "path_type": "Exact"}),
        ({"host": ""}, {"host": "*.test"}),
        ({"host": "*.test"}, {"host": "shop.test"}),
    ],
)
def test_a_more_specific_rule_is_a_note_and_its_loss_a_problem(general: Any, specific: Any) -> None:
    shop, part = ingress(**general), ingress("part", backend="admin", **specific)
    assert of_success(edited(site(shop), part)).is_note
    assert not of_success(edited(site(shop, part), Delete(part))).is_note


def test_a_backend_that_adds_another_application_to_a_route() -> None:
    def verdict(name: str, *replies: Exchange) -> Any:
        split = route({"backendRefs": [backend("web"), backend(name)]})
        version = pod("web-v2", ip="10.244.0.4"), service("web-v2", ip="10.96.0.22")
        evidence = edited(site(route({"backendRefs": [backend("web")]}), *version), split)
        onward = [attempt(responses=(Response(URL, each),)) for each in replies]
        return added_backend(options(evidence, at=EDGE_IP)[0], onward, evidence)

    welcome, console = reply(WEB_IP, body="welcome"), reply(ADMIN_IP, body="console")
    for order in ((welcome, console), (console, welcome)):
        found, odd = verdict("admin", *order)
        assert odd == console
        assert found.cause.startswith(
            "HTTPRoute shop sends some requests to Service admin, which responds with other "
            "content than Service web; in HTTPRoute shop, spec.rules[0].backendRefs[1] was added"
        )
    assert verdict("admin", welcome) is None
    assert verdict("admin", console) is None
    assert verdict("admin", welcome, reply(ADMIN_IP, body="welcome")) is None
    assert verdict("web-v2", welcome, reply("10.244.0.4", body="new design")) is None
