"""How pod specs translate into the settings of real containers."""

from __future__ import annotations

import pytest

from podwire.agents.kubelet.core.environment import ContainerConfigError
from podwire.agents.kubelet.core.real_pods import (
    capabilities_of,
    check_not_root,
    cpu_limit,
    groups_of,
    host_directory,
    signal_number,
    user_of,
    why_not_started,
)
from podwire.agents.kubelet.core.spec import ContainerSpec, PodSpec


@pytest.mark.parametrize(
    ("number", "names"),
    [
        (3, ("SIGQUIT", "QUIT", "sigquit", "quit", "3", "+03")),
        (6, ("SIGIOT",)),
        (37, ("SIGRTMIN+3", "rtmin+3", "37")),
        (50, ("SIGRTMAX-14",)),
        (64, ("RTMAX", "64")),
        (None, ("", "0", "65", "-1", "SIG3", "SIG_IGN", "RTMIN+16", "RTMAX-15", "²", "9" * 5000)),
    ],
)
def test_a_stop_signal_has_containerds_names(number: int | None, names: tuple[str, ...]) -> None:
    assert {signal_number(name) for name in names} == {number}


def test_the_containers_user_counts_before_the_pods_and_the_images() -> None:
    def user(pod: dict[str, int], container: dict[str, int], image: str = "web:staff") -> str:
        return user_of(ContainerSpec.parse({"name": "c", "securityContext": container}, pod), image)

    assert user({}, {}) == "web"
    assert user({"runAsUser": 5, "runAsGroup": 6}, {"runAsUser": 7}) == "7:6"
    assert user({}, {"runAsGroup": 8}) == "web:8"
    assert user({}, {"runAsGroup": 8}, "") == "0:8"
    assert user({}, {"runAsUser": 0}) == "0"


@pytest.mark.parametrize(
    ("security", "image_user", "complaint"),
    [
        ({"runAsNonRoot": True}, "", "image will run as root"),
        ({"runAsNonRoot": True}, "0:5", "image will run as root"),
        ({"runAsNonRoot": True}, "web", r"non-numeric user \(web\)"),
        ({"runAsNonRoot": True, "runAsUser": 0}, "5", "breaks non-root policy"),
        ({"runAsNonRoot": True}, "5", ""),
        ({"runAsNonRoot": True, "runAsUser": 5}, "web", ""),
        ({}, "", ""),
    ],
)
def test_a_container_that_must_not_run_as_root_does_not(
    security: dict[str, object], image_user: str, complaint: str
) -> None:
    container = {"name": "c", "securityContext": security}
    pod = PodSpec.parse({"metadata": {"uid": "u", "namespace": "n", "name": "p"},
                         "spec": {"containers": [container]}})  # fmt: skip
    if not complaint:
        check_not_root(pod, pod.containers[0], image_user)
        return
    with pytest.raises(
        ContainerConfigError, match=rf'{complaint}.* \(pod: "p_n\(u\)", container: c'
    ):
        check_not_root(pod, pod.containers[0], image_user)


def test_groups_capabilities_and_limits_are_read() -> None:
    security = {"capabilities": {"add": ["NET_ADMIN"], "drop": ["ALL"]}}
    limits = {"resources": {"limits": {"cpu": "250m"}}}
    pod = {"fsGroup": 7, "supplementalGroups": [5]}
    spec = ContainerSpec.parse({"name": "c", "securityContext": security, **limits}, pod)
    assert (groups_of(spec), capabilities_of(spec), cpu_limit(spec)) == ([5, 7], [12], 0.25)
    wrong = {"name": "c", "securityContext": {"capabilities": {"add": ["FLY"]}}}
    with pytest.raises(ContainerConfigError, match="CAP_FLY"):
        capabilities_of(ContainerSpec.parse(wrong))


def test_host_paths_are_below_an_allowed_folder() -> None:
    assert host_directory("/data/a/../b/", ["/srv", "/data/"]) == ("/data", "b")
    assert host_directory("/data", ["/data"]) == ("/data", "")
    assert host_directory("/etc", ["/"]) == ("/", "etc")
    for path in ("/database", "/data/..", "/", "/data/../etc"):
        with pytest.raises(ContainerConfigError, match="is not allowed"):
            host_directory(path, ["/data"])


def test_a_missing_program_gives_the_runc_message() -> None:
    text = why_not_started("x", 2, "x: No such file or directory")
    assert text.endswith('exec: "x": executable file not found in $PATH: unknown')
    text = why_not_started("./x", 2, "./x: No such file or directory")
    assert text.endswith('exec: "./x": stat ./x: no such file or directory: unknown')
    assert why_not_started("x", 13, "x: Permission denied").endswith(
        "x: Permission denied: unknown"
    )
