"""The commands that worked in a session of 0.7.0 or earlier still work when it continues."""

from __future__ import annotations

import contextlib
from dataclasses import replace

import pytest

from podwire.apps.browser.core.input_log import InputLog
from podwire.apps.browser.core.log_format import log_to_json
from podwire.apps.browser.origin import cluster_of, current_origin, lesson_of
from podwire.apps.learn import catalog
from tests.support.browser_session import Page

SERVICES = catalog.read_source("services")
# The hash of that lesson's text in 0.7.0.
RELEASED_HASH = "e7b8d5890c3360d7"
SETUP = """\
echo 'echo ran' > /tmp/script
kubectl run user --image=busybox --overrides='{"spec":{"securityContext":{"runAsUser":1000}}}' \
  -- sleep 1000
kubectl wait --for=condition=Ready pod/user
kubectl exec web -- chmod 600 /usr/share/nginx/html/index.html
kubectl create -f - <<EOF
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: closed},
 spec: {podSelector: {matchLabels: {run: user}}, policyTypes: [Egress]}}
EOF
web=$(kubectl get pod web -o jsonpath='{.status.podIP}'); sleep 2"""
# Each command, and a part of its output if it is denied.
DENIED_TODAY = {
    "/tmp/script": "Permission denied",
    "kubectl exec user -- touch /etc/file": "Permission denied",
    "kubectl exec user -- su -c true": "may not become root",
    "curl -fsS -o /dev/null $web": "403",
    "kubectl exec user -- ping -c1 -W1 $web": "100% packet loss",
    "kubectl get secrets --as=system:serviceaccount:default:default": "Forbidden",
}


@pytest.mark.slow
@pytest.mark.parametrize("is_old", [True, False], ids=["old", "new"])
def test_only_a_new_session_is_restricted(is_old: bool) -> None:
    origin = current_origin(lesson="services", source=SERVICES, seed=0)
    if is_old:
        origin = replace(origin, lesson_hash=RELEASED_HASH, is_enforcing=False)
    with contextlib.closing(Page()) as page:
        page.start(name="services", lesson=SERVICES, log=log_to_json(InputLog(origin)))
        page.run(SETUP)
        for command, denial in DENIED_TODAY.items():
            status, output = page.run(command)
            assert (status == 0, denial not in output) == (is_old, is_old), output
        page.call("open", "opened", terminal=1)
        assert ("\nran\n" in page.type("/tmp/script; echo end$?\r", r"end\d", terminal=1)) == is_old
        assert ("enforcing" not in page.log) == is_old


@pytest.mark.parametrize(
    ("name", "is_edited"), [("mine", False), ("mine", True), ("services", False)]
)
def test_an_old_session_of_a_teachers_lesson_keeps_its_rbac(name: str, is_edited: bool) -> None:
    origin = replace(current_origin(lesson=name, source=SERVICES, seed=0), is_enforcing=False)
    source = f"{SERVICES}# edited\n" if is_edited else SERVICES
    assert cluster_of(origin, lesson_of(origin, source)).rbac is True
