"""What the setup scripts and solutions of Kubernetes exercises expect of the page's terminal."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

import pytest

from tests.support.browser_session import Page

if TYPE_CHECKING:
    from collections.abc import Iterator

POD_PROMPT = r"/ # $"


@pytest.fixture(scope="module")
def page() -> Iterator[Page]:
    with contextlib.closing(Page()) as page:
        page.start(network="calico")
        page.run("kubectl run web --image=public.ecr.aws/nginx/nginx:alpine --port=80 --expose")
        assert page.run("kubectl wait --for=condition=Ready pod/web")[0] == 0
        assert page.run("kubectl rollout status -n kube-system deployment/coredns")[0] == 0
        yield page


def test_a_pods_terminal_echoes_a_line_once_and_before_its_errors(page: Page) -> None:
    page.type("kubectl run client --rm -it --image=busybox -- sh\r", POD_PROMPT)
    output = page.type("wget --spider web:80\r", POD_PROMPT)
    page.type("exit\r")
    typed, connecting, *rest = output.splitlines()
    assert typed == "wget --spider web:80"
    assert connecting.startswith("Connecting to web:80 (")
    assert rest == ["remote file exists", "/ # "]


def test_only_an_interactive_shell_announces_its_jobs(page: Page) -> None:
    assert "[1] " not in page.run("echo 'true & wait' > /tmp/jobs.sh; bash /tmp/jobs.sh")[1]
    assert "[1] " in page.run("true & wait")[1]


def test_calicos_policy_is_not_described_as_a_kubernetes_policy(page: Page) -> None:
    policy = (
        "{apiVersion: crd.projectcalico.org/v1, kind: NetworkPolicy, metadata: {name: own}, "
        "spec: {selector: has(nosuch)}}"
    )
    assert page.run(f"echo '{policy}' | kubectl apply -f -")[0] == 0
    assert "has(nosuch)" in page.run("kubectl describe networkpolicies.crd.projectcalico.org")[1]


def test_deleting_a_selection_ignores_objects_that_are_already_gone(page: Page) -> None:
    """The garbage collector deletes the ReplicaSet before kubectl reaches it."""
    page.run("kubectl create deployment owner --image=nginx; kubectl rollout status deploy/owner")
    status, output = page.run("kubectl delete deploy,rs -l app=owner --all-namespaces")
    assert (status, output.count(" deleted from ")) == (0, 1)


def test_an_unknown_flag_is_not_blamed_on_the_real_kubectl(page: Page) -> None:
    status, output = page.run("kubectl apply -k .")
    assert status == 1
    assert "built-in kubectl has only the common commands and flags" in output
