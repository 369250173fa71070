"""What is reported when the endpoints of a Service, or the backends of a rule, disagree."""

from __future__ import annotations

from dataclasses import replace

import pytest

from podwire.diagnosis.core.model.attempt import Attempt, Exchange, Response
from podwire.diagnosis.core.model.finding import Depth
from podwire.diagnosis.core.servers.responses import (
    check_members,
    has_other_content,
    is_error,
    is_success,
    why_backend_differs,
    why_content_differs,
    why_status_differs,
    with_disagreement,
)
from podwire.emulator.kube.gateway.tracing import Decision
from tests.support.diagnosis.edits import START, created, edited, owned
from tests.support.diagnosis.evidence import service
from tests.support.diagnosis.servers import ADMIN_IP, URL, WEB_IP, admin_pod, reply, route, site
from tests.support.diagnosis.services import (
    about,
    attempt,
    cluster_with,
    finding,
    slice_of,
    web_pod,
)

WEB = service("web")
JOINED = admin_pod(app="web")
BOTH = slice_of(web_pod(), JOINED)
WELCOME, CONSOLE = reply(WEB_IP, body="welcome"), reply(ADMIN_IP, body="console")
NOT_FOUND = reply(ADMIN_IP, 404, result="http-error")
TIMEOUT = reply(ADMIN_IP, 0, result="timeout")
RELABELED = (
    "the selector matches it because "
    'in Pod admin, metadata.labels.app changed from "admin" to "web"'
)
UNDO = "Undo that change: kubectl label pod/admin --overwrite app=admin"


def test_only_a_complete_response_of_the_class_2xx_is_a_success() -> None:
    statuses = [each for each in (199, 200, 299, 300, 404) if is_success(reply(WEB_IP, each))]
    assert statuses == [200, 299]
    assert not is_success(reply(WEB_IP, 200, result="timeout"))
    assert is_error(TIMEOUT)
    assert with_disagreement([WELCOME, TIMEOUT]) == [WELCOME, TIMEOUT]


@pytest.mark.parametrize(("body", "differs"), [("a b c", False), ("a b c e", True), ("a b", True)])
def test_pages_differ_if_they_share_less_than_three_words_in_four(body: str, differs: bool) -> None:
    pages = reply(WEB_IP, body="A b c d"), reply(ADMIN_IP, body=body)
    assert has_other_content(*pages, site()) == differs


def test_an_error_status_is_explained_by_the_edit_that_added_its_pod() -> None:
    cause = (
        "Service web sends requests to pod admin, which responds with HTTP 404, while pod web-1 "
        f"responds with HTTP 200; {RELABELED}"
    )
    found = why_status_differs(WEB, [WELCOME, NOT_FOUND], edited(site(), JOINED))
    assert found == finding("wrong-endpoint", "Service/web", cause, UNDO)


@pytest.mark.parametrize("responses", [[WELCOME], [NOT_FOUND], [WELCOME, TIMEOUT]])
def test_a_disagreement_needs_a_good_and_a_bad_status(responses: list[Exchange]) -> None:
    assert why_status_differs(WEB, responses, site(JOINED)) is None


@pytest.mark.parametrize(
    ("ip", "subject", "remedy"),
    [
        ("10.244.1.3", "Pod/web-3", "Read its log: kubectl logs web-3"),
        ("192.0.2.1", "Service/web", "Read the server's log"),
    ],
)
def test_the_error_of_a_replica_has_no_known_cause(ip: str, subject: str, remedy: str) -> None:
    evidence = site(*(owned(web_pod(number)) for number in (1, 2, 3)))
    responses = [reply(ip, 500, result="http-error"), WELCOME, reply("10.244.1.2")]
    found = why_status_differs(WEB, responses, evidence)
    assert (found.depth, found.subject, found.remedy) == (Depth.UNKNOWN, about(subject), remedy)
    assert found.cause.endswith("HTTP 500, while pod web-1 and pod web-2 respond with HTTP 200")


def test_a_backend_is_blamed_if_all_of_its_endpoints_reject_what_another_serves() -> None:
    def of_proxy(name: str, *replies: Exchange) -> Attempt:
        responses = tuple(Response(URL, each) for each in replies)
        return attempt(target=f"Service/{name}", responses=responses)

    split = attempt(
        backend=of_proxy("admin", NOT_FOUND),
        onward=(of_proxy("web", WELCOME),),
        decision=Decision(route=route()),
        share=0.25,
    )
    assert why_backend_differs(split, site()).cause == (
        "HTTPRoute shop sends 25 % of the requests to Service admin, whose pod admin responds "
        "with HTTP 404, unlike Service web."
    )
    for other in (
        replace(split, backend=None),
        replace(split, decision=None),
        replace(split, decision=Decision()),
        replace(split, onward=(of_proxy("web"),)),
        replace(split, backend=of_proxy("admin")),
        replace(split, backend=of_proxy("admin", TIMEOUT)),
        replace(split, backend=of_proxy("admin", NOT_FOUND, CONSOLE)),
    ):
        assert why_backend_differs(other, site()) is None


def test_other_content_is_a_failure_of_the_pod_that_has_joined() -> None:
    cause = (
        "Service web sends requests to pod admin, which responds with other content than "
        f"pod web-1; {RELABELED}"
    )
    found = why_content_differs(WEB, [WELCOME, CONSOLE], edited(site(), JOINED))
    assert found == (finding("wrong-endpoint", "Service/web", cause, UNDO), [CONSOLE])


def test_other_content_is_a_note_if_both_pods_were_always_there() -> None:
    note, odd = why_content_differs(WEB, [CONSOLE, WELCOME], site(JOINED))
    assert (note.is_note, odd) == (True, [CONSOLE])


@pytest.mark.parametrize(
    "other",
    [
        reply(ADMIN_IP, body="welcome"),
        reply(ADMIN_IP, 302, "moved"),
        reply("10.244.1.2", body="new design"),
        reply("192.0.2.1", body="console"),
    ],
)
def test_only_the_pages_of_different_applications_are_compared(other: Exchange) -> None:
    assert why_content_differs(WEB, [WELCOME, other], site(JOINED, web_pod(2))) is None


def test_diagnose_reports_an_application_that_has_joined_a_service() -> None:
    cause = (
        "Service web sends connections to pod admin, which runs another application than web-1; "
        f"{RELABELED}"
    )
    found = list(check_members(edited(site(BOTH), JOINED)))
    assert found == [finding("wrong-endpoint", "Service/web", cause, UNDO)]


def test_diagnose_suspects_the_newer_application_and_accepts_replicas() -> None:
    (note,) = check_members(site(BOTH, created(JOINED, START)))
    assert note.cause.startswith("Service web sends connections to pod admin,")
    assert not list(check_members(site(web_pod(2), slice_of(web_pod(), web_pod(2)))))


@pytest.mark.parametrize(("server", "stray"), [("web-1", "admin"), ("admin", "web-1")])
def test_the_only_pod_that_serves_is_not_the_stray_one(server: str, stray: str) -> None:
    (note,) = check_members(cluster_with(WEB, web_pod(), JOINED, BOTH, listening={server: [80]}))
    assert note.cause.startswith(f"Service web sends connections to pod {stray},")
