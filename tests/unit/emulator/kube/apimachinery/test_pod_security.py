"""The Pod Security Standards, with upstream's messages."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.emulator.kube.apimachinery.policy.podsecurity import (
    Limit,
    describe,
    findings,
    limits_of,
)

GOOD: dict[str, Any] = {
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]},
    "runAsNonRoot": True,
    "seccompProfile": {"type": "RuntimeDefault"},
}


def judge(level: str, context: dict[str, Any] | None = None, minor: int = 99, **spec: Any) -> str:
    container = {"name": "nginx", "image": "nginx", "securityContext": context or {}}
    return describe(findings(Limit(level, minor), {}, {"containers": [container], **spec}))


def test_a_plain_pod_has_the_four_usual_restricted_violations() -> None:
    assert judge("restricted") == (
        'allowPrivilegeEscalation != false (container "nginx" must set '
        "securityContext.allowPrivilegeEscalation=false), unrestricted capabilities "
        '(container "nginx" must set securityContext.capabilities.drop=["ALL"]), runAsNonRoot != '
        'true (pod or container "nginx" must set securityContext.runAsNonRoot=true), '
        'seccompProfile (pod or container "nginx" must set securityContext.seccompProfile.type to '
        '"RuntimeDefault" or "Localhost")'
    )
    assert judge("restricted", GOOD) == judge("baseline") == judge("privileged") == ""


@pytest.mark.parametrize(
    ("context", "spec", "expected"),
    [
        (
            {"privileged": True},
            {"hostNetwork": True, "hostPID": True},
            'host namespaces (hostNetwork=true, hostPID=true), privileged (container "nginx" must '
            "not set securityContext.privileged=true)",
        ),
        (
            {"capabilities": {"add": ["SYS_ADMIN", "CHOWN", "NET_RAW"]}},
            {},
            'non-default capabilities (container "nginx" must not include "NET_RAW", "SYS_ADMIN" '
            "in securityContext.capabilities.add)",
        ),
        (
            {},
            {"volumes": [{"name": "a", "hostPath": {"path": "/"}}, {"name": "b", "hostPath": {}}]},
            'hostPath volumes (volumes "a", "b")',
        ),
        (
            {"seLinuxOptions": {"user": "u", "type": "x"}},
            {"securityContext": {"seLinuxOptions": {"role": "r"}}},
            'seLinuxOptions (pod and container "nginx" set forbidden '
            'securityContext.seLinuxOptions: type "x"; user may not be set; role may not be set)',
        ),
        (
            {},
            {"securityContext": {"sysctls": [{"name": "net.core.somaxconn"}]}},
            "forbidden sysctls (net.core.somaxconn)",
        ),
        (
            {"seccompProfile": {"type": "Unconfined"}},
            {},
            'seccompProfile (container "nginx" must not set securityContext.seccompProfile.type to '
            '"Unconfined")',
        ),
    ],
)
def test_baseline_forbids_known_escalations(
    context: dict[str, Any], spec: dict[str, Any], expected: str
) -> None:
    assert judge("baseline", context, **spec) == expected


def test_older_releases_forbid_less() -> None:
    rmem = {"securityContext": {"sysctls": [{"name": "net.ipv4.tcp_rmem"}]}}
    assert judge("baseline", minor=32, **rmem) == ""
    assert judge("baseline", minor=31, **rmem) == "forbidden sysctls (net.ipv4.tcp_rmem)"
    assert "capabilities" not in judge("restricted", minor=21)


def test_labels_of_a_namespace_set_the_limits() -> None:
    prefix = "pod-security.kubernetes.io/"
    limits, wrong = limits_of({prefix + "enforce": "baseline", prefix + "enforce-version": "v1.30"})
    assert {mode: str(limit) for mode, limit in limits.items()} == {
        "enforce": "baseline:v1.30", "audit": "privileged:latest", "warn": "baseline:v1.30",
    }  # fmt: skip
    assert not wrong
    limits, wrong = limits_of({prefix + "enforce": "strict", prefix + "warn-version": "1.30"})
    assert str(limits["enforce"]) == "restricted:latest"
    assert [text for _, _, text in wrong] == [
        "must be one of privileged, baseline, restricted", 'must be "latest" or "v1.x"',
    ]  # fmt: skip


def test_probes_may_not_name_a_host_since_1_34() -> None:
    probed = [{"name": "b", "livenessProbe": {"httpGet": {"host": "b.test", "port": 1}}}]
    assert judge("baseline", minor=33, containers=probed) == ""
    assert judge("baseline", minor=34, containers=probed) == (
        'probe or lifecycle host (container "b" uses probe or lifecycle host "b.test")'
    )
