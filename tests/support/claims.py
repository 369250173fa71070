"""Builds a pod with persistent volumes."""

from __future__ import annotations

from typing import Any


def pod_with_claims(name: str, *claims: str) -> list[dict[str, Any]]:
    """Return claims of the default class, and a pod that mounts each at ``/CLAIM``."""

    def manifest(kind: str, name: str, **spec: object) -> dict[str, Any]:
        return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "spec": spec}

    request = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    mounts = [{"name": each, "mountPath": f"/{each}"} for each in claims]
    volumes = [{"name": each, "persistentVolumeClaim": {"claimName": each}} for each in claims]
    container = {"name": "main", "image": "nginx", "volumeMounts": mounts}
    return [
        *(manifest("PersistentVolumeClaim", each, **request) for each in claims),
        manifest("Pod", name, containers=[container], volumes=volumes),
    ]
