"""What kubectl run creates, by release."""

from __future__ import annotations

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.commands.kubectl.core.arguments import parse
from podwire.emulator.userland.shell.commands.kubectl.core.generators import run as made
from podwire.emulator.userland.shell.commands.kubectl.verbs.run import VERB


@pytest.mark.parametrize(
    ("options", "old", "now"),
    [
        ("", "Deployment", "Pod"),
        ("--restart=Never", "Pod", "Pod"),
        ("--restart=OnFailure", "Job", "Pod"),
        ("--generator=run-pod/v1", "Pod", "Pod"),
        ("--generator=run/v1", "ReplicationController", "Pod"),
        ("--generator=deployment/apps.v1beta1", "Deployment", "Pod"),
        ("--generator=job/v1", "Job", "Pod"),
        ("--schedule=0/5", "CronJob", "Pod"),
    ],
)
def test_old_releases_create_workloads(options: str, old: str, now: str) -> None:
    args = parse(["web", "--image=nginx", *options.split()], VERB.options)
    assert made.run(args, makes_workloads=True)["kind"] == old
    assert made.run(args, makes_workloads=False)["kind"] == now


def test_an_unknown_generator_is_rejected() -> None:
    args = parse(["web", "--image=nginx", "--generator=x"], VERB.options)
    with pytest.raises(UsageError, match='generator "x" not found'):
        made.run(args, makes_workloads=True)
