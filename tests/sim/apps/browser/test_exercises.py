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


V3_POLICIES = "networkpolicies.projectcalico.org"


def write_policy(page: Page, command: str, name: str, spec: str) -> tuple[int, str]:
    """Pass a policy in calicoctl's form to a command."""
    head = f"apiVersion: projectcalico.org/v3, kind: NetworkPolicy, metadata: {{name: {name}}}"
    return page.run(f"echo '{{{head}, spec: {{{spec}}}}}' | {command} -f -")


@pytest.mark.parametrize(
    ("creator", "name", "stored"),
    [
        ("kubectl apply", "one", "default.one"),
        ("kubectl apply --server-side", "default.one", "default.one"),
        ("calicoctl create", "one", "default.one"),
        ("sed s,projectcalico.org/v3,crd.projectcalico.org/v1, | kubectl create", "one", "one"),
    ],
)
def test_both_groups_and_calicoctl_have_the_same_policy(
    page: Page, creator: str, name: str, stored: str
) -> None:
    assert write_policy(page, creator, name, "selector: has(a), order: 1")[0] == 0
    assert "already exists" in write_policy(page, "kubectl create", name, "")[1]
    template = "'{.metadata.name}={.spec.order},'"
    page.run(f"kubectl get {V3_POLICIES} {name} -w -o jsonpath={template} > /tmp/seen & sleep 0.1")
    for order, verb in enumerate(("apply", "apply --server-side --force-conflicts", "replace"), 2):
        done = write_policy(page, f"kubectl {verb}", name, f"selector: has(a), order: {order}")
        assert done[0] == 0, done
    # Like the real one, the first server-side apply also migrates the field managers, and repeats.
    changes = "".join(f"{name}={order}," for order in (1, 2, 3, 3, 3, 4))
    assert f"\n{changes}" in page.run("sleep 0.1; kill $!; cat /tmp/seen")[1]
    assert "order: 4" in page.run("calicoctl get networkpolicy -o yaml")[1]
    original = f"networkpolicies.crd.projectcalico.org {stored}"
    assert f"{stored}=4," in page.run(f"kubectl get {original} -o jsonpath={template}")[1]
    assert page.run(f"kubectl delete {V3_POLICIES} {name}")[0] == 0
    assert "NotFound" in page.run(f"kubectl get {original}")[1]


def test_a_policy_of_v3_is_validated_enforced_and_recorded(page: Page) -> None:
    assert "is invalid" in write_policy(page, "kubectl apply", "shut", "selector: has(")[1]
    page.run("kubectl run caller --image=busybox -- sleep 99; sleep 2")
    request = "sleep 1; kubectl exec caller -- wget -T 1 --spider web"
    assert "Warning" not in write_policy(page, "kubectl apply", "shut", "selector: has(run)")[1]
    assert "timed out" in page.run(request)[1]
    assert "not emulated" not in page.run("podwire diagnose | cat; kubectl get events")[1]
    assert "default.shut" in page.run("podwire changes")[1]
    page.run("calicoctl delete networkpolicy shut")
    assert page.run(request)[0] == 0


def test_types_without_a_group_are_not_those_of_v3(page: Page) -> None:
    assert "ippool.crd.projectcalico.org/" in page.run("kubectl get ippools -o name")[1]
    assert "networking.k8s.io" in page.run("kubectl get networkpolicy nosuch")[1]


def test_the_busybox_of_kubernetes_registries_searches_for_names_with_a_dot(page: Page) -> None:
    run = "kubectl run old --restart=Never --image=gcr.io/google-containers/busybox"
    output = page.run(f"{run} -- nslookup web.default; sleep 2; kubectl logs old")[1]
    assert "web.default.svc.cluster.local" in output


@pytest.mark.parametrize("kind", ["caliconetworkpolicies", "networkpolicies.crd.projectcalico.org"])
def test_a_policy_is_patched_without_a_type_and_selected_by_tier(page: Page, kind: str) -> None:
    spec = "selector: has(a), ingress: [{action: Deny}]"
    assert write_policy(page, "kubectl create", "default.two", spec)[0] == 0
    patch = '{"spec":{"ingress":[{"action":"Allow"}]}}'
    assert page.run(f"kubectl patch {kind} default.two -p '{patch}'")[0] == 0
    get = f"kubectl get {kind} -o jsonpath='<{{.items[*].spec.ingress[*].action}}>'"
    for selector in ("-l projectcalico.org/tier", "--field-selector spec.tier"):
        assert "<Allow>" in page.run(f"{get} {selector}=default")[1]
        assert "<>" in page.run(f"{get} {selector}=other")[1]
    page.run(f"kubectl delete {kind} default.two")
