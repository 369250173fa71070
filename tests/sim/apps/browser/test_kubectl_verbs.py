"""auth, cp, debug, diff, events and explain in the page, which has no threads or processes."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

import pytest

from podwire.agents import networks
from tests.support.browser_session import Page

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def page() -> Iterator[Page]:
    with contextlib.closing(Page()) as page:
        page.start(network=networks.DEFAULT, edits=True)
        assert page.run("kubectl run web --image=nginx")[0] == 0
        assert page.run("kubectl wait --for=condition=Ready pod/web")[0] == 0
        yield page


@pytest.mark.parametrize(
    ("line", "status", "text"),
    [
        ("explain svc.spec.ports", 0, "FIELD: ports <[]ServicePort>"),
        ("events --for pod/web", 0, "Pod/web   Started container web"),
        ("auth whoami --as=jane --as-group=a", 0, "jane\nGroups      [a system:authenticated]"),
        ("auth can-i get pods --as-group=a", 1, "--as-group requires --as"),
        ("auth can-i get pods --as=jane", 1, "\nno\n"),
        ("events -n empty -o nosuch", 1, "unable to match a printer"),
        ("auth reconcile", 1, "reconcile"),
        ("create cm new --dry-run=client -o yaml | kubectl diff -f -", 1, "\n+  name: new\n"),
        ("debug web --attach --image=busybox -- wget -qO- localhost", 0, "Welcome to nginx!"),
        ("debug web --image=busybox --keep-labels", 0, "--keep-labels has no effect"),
    ],
)
def test_a_command(page: Page, line: str, status: int, text: str) -> None:
    result = page.run(f"kubectl {line}")
    assert result[0] == status
    assert text in result[1]


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("seen -w -o json | grep step", '        "step": "1"\n        "step": "2"\n'),
        ("seen -w -o custom-columns=STEP:.data.step", "STEP\n1\n2\n"),
        ("--watch-only -o name", "configmap/seen\n"),
    ],
)
def test_get_watches_in_every_format(page: Page, options: str, expected: str) -> None:
    page.run("kubectl create cm seen --from-literal=step=1")
    page.run(f"timeout 1 kubectl get cm {options} > /tmp/seen &")
    page.run("""sleep 0.3; kubectl patch cm seen -p '{"data":{"step":"2"}}'; wait""")
    page.run("kubectl delete cm seen")
    assert f"/tmp/seen\n{expected}root@" in page.run("cat /tmp/seen")[1]


def test_cp_copies_in_both_directions(page: Page) -> None:
    page.run("mkdir -p /tmp/site/a; seq 30000 > /tmp/site/a/numbers")
    assert page.run("kubectl cp /tmp/site web:/tmp; kubectl cp web:/tmp/site /tmp/back")[0] == 0
    assert page.run("cmp /tmp/site/a/numbers /tmp/back/a/numbers")[0] == 0


def test_debug_opens_a_shell_that_sees_the_target(page: Page) -> None:
    page.type("kubectl debug -it web --image=busybox --target=web -c shell\r", "/ # $")
    assert "nginx -g daemon off" in page.type("ps\r", r"ps\n/ # $")
    assert "Session ended, the ephemeral container" in page.type("exit\r")
    assert "shell (ephem)" in page.run("kubectl exec web -- true")[1]
    assert "choose another name" in page.run("kubectl debug web --image=busybox -c shell")[1]


def test_debug_reports_why_it_waits_and_events_can_be_watched(page: Page) -> None:
    page.type("kubectl debug -it web --image=nosuch -c lost\r", "pull access denied.*\n")
    assert "Warning: container lost: " in page.output
    page.type("\x03")
    page.type("kubectl events -w --types=Warning --for pod/web\r", r"\(x2 over \d+s\) +Warning")
    assert page.output.count("LAST SEEN") == 1
    assert "Normal" not in page.output
    page.type("\x03")


def test_chroot_enters_the_node_that_is_debugged(page: Page) -> None:
    page.type("kubectl debug node/node-1 -it --image=busybox\r", "/ # $")
    for line, text in (
        ("chroot /tmp", "only the node's root is emulated; use /host"),
        ("chroot /nosuch", "No such file or directory"),
        ("chroot /host systemctl is-active kubelet", "\nactive\n"),
    ):
        assert text in page.type(f"{line}\r", r"\n/ # $")
    page.type("chroot /host\r")
    assert " debugger " in page.type("touch /tmp/mark; crictl ps\r")
    page.type("exit\r", "/ # $")
    assert "\nmark\n" in page.type("ls /host/tmp\r", r"\n/ # $")
    page.type("exit\r")


@pytest.mark.parametrize(
    ("custom", "text"),
    [
        ("securityContext: {runAsUser: 7}", "Operation not permitted"),
        ("volumeMounts: [{name: host-root, mountPath: /host, readOnly: true}]", "not found"),
    ],
)
def test_chroot_needs_root_and_a_writable_mount(page: Page, custom: str, text: str) -> None:
    page.run(f"echo '{custom}' > /tmp/custom")
    debug = "kubectl debug node/node-1 --attach --image=busybox --custom=/tmp/custom"
    assert text in page.run(f"{debug} -- sh -c 'chroot /host true'")[1]
