"""A security context restricts the code that ``serve(image=…)`` runs in a container."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import pytest

from tests.support import denied_files
from tests.support.workloads import secret

if TYPE_CHECKING:
    from pathlib import Path

    import podwire

pytestmark = [pytest.mark.slow, pytest.mark.podwire(nodes=1, dns=False, time="virtual")]
# For each Job: its security context, the script of its init container, and the outcomes.
CASES: dict[str, tuple[dict[str, Any], str, dict[str, str]]] = {
    "user": (
        {"runAsUser": 1000, "runAsGroup": 1000},
        "",
        {
            "write /var/log/podwire.log": "EACCES",
            "writable /var/log": "no",
            "write /root/podwire-file": "EACCES",
            "write /var/run/podwire.pid": "EACCES",
            "mkdir /podwire-data/a": "EACCES",
            "remove /etc/passwd": "EACCES",
            "write /podwire/node/a": "EACCES",
            "read /podwire/private/key": "EACCES",
            "read /podwire/group/key": "EACCES",
            "read /podwire/key": "EACCES",
            "read /podwire/public/key": "ok",
            "mkdir /podwire/scratch/a": "ok",
            "mkdir /podwire-app/cache": "ok",
            "mkdir /var/log": "ok",
            "write podwire-file": "ok",
            "write ~/podwire-file": "ok",
            "write /tmp/podwire-file": "ok",
            "write /var/tmp/podwire-file": "ok",
        },
    ),
    "fs-group": (
        {"runAsUser": 1000, "runAsGroup": 1000, "fsGroup": 2000},
        "",
        {"read /podwire/private/key": "ok", "write /podwire/node/a": "EACCES"},
    ),
    "unknown-ids": (
        {"runAsNonRoot": True},
        "chown 999 /podwire/node; chown 0 /podwire/scratch; chmod 755 /podwire/scratch",
        {
            "write /podwire-file": "EACCES",
            "read /podwire/private/key": "EACCES",
            "read /podwire/group/key": "ok",
            "write /podwire/node/a": "ok",
            "write /podwire/scratch/a": "EACCES",
        },
    ),
    "root": ({"runAsUser": 0}, "", {"write /podwire-file": "ok", "read /podwire/key": "ok"}),
    "unknown-user": ({}, "", {"write /podwire-file": "ok", "read /podwire/key": "ok"}),
}


async def test_the_user_is_denied_what_no_image_would_allow(
    podwire_cluster: podwire.Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HOME", "/var/tmp")  # the host's home is writable, even if that is /root
    await podwire_cluster.apply(secret("keys", key="k"))
    async with podwire_cluster.serve(denied_files.main, image="denied"):
        for name, (security, prepare, expected) in CASES.items():
            results = tmp_path / name
            job = denied_files.attempting_job(name, [*expected], results, security, prepare)
            await podwire_cluster.apply(job)
            await podwire_cluster.wait(f"job/{name}")
            assert json.loads(results.read_text()) == expected, name


async def test_a_volume_at_run_or_var_run_has_both_names(
    podwire_cluster: podwire.Cluster, tmp_path: Path
) -> None:
    await podwire_cluster.apply(secret("keys", key="k"))
    async with podwire_cluster.serve(denied_files.main, image="denied"):
        for name, path in {"run": "/run", "var-run": "/var/run"}.items():
            results = tmp_path / name
            job = denied_files.attempting_job(
                name, [*denied_files.IN_RUN], results, {}, scratch_at=path, is_read_only=True
            )
            await podwire_cluster.apply(job)
            await podwire_cluster.wait(f"job/{name}")
            assert json.loads(results.read_text()) == denied_files.IN_RUN, name
