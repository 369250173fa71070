"""The remedies that are suggested where real programs cannot run."""

from __future__ import annotations

import pytest

from podwire.emulator.host.linux.core.remedies import Machine, explain


@pytest.mark.parametrize(
    ("machine", "errno", "said"),
    [
        (Machine(is_linux=False), 0, "virtual machine or container"),
        (Machine(apparmor_restricts="1"), 1, "kernel.apparmor_restrict_unprivileged_userns=0"),
        (Machine(userns_clone="0"), 1, "kernel.unprivileged_userns_clone=1"),
        (Machine(max_user_namespaces="0"), 28, "user.max_user_namespaces=15000"),
        (Machine(max_user_namespaces="15000"), 28, "too many user namespaces"),
        (Machine(container="docker"), 1, "--security-opt seccomp=unconfined"),
        (Machine(container="podman"), 1, "--security-opt unmask=ALL"),
        (
            Machine(),
            1,
            "the kernel denied the creation of a user namespace: Operation not permitted",
        ),
    ],
)
def test_the_reason_comes_with_a_remedy(machine: Machine, errno: int, said: str) -> None:
    assert said in explain(machine, errno, "Operation not permitted")
