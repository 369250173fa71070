"""Manifests as a team writes them, for images that a test's programs replace."""

from __future__ import annotations

from typing import Any

Object = dict[str, Any]
IMAGE = "registry.example.com:5000/acme/shop:v1"


def container(name: str = "web", image: str = IMAGE, **fields: Any) -> Object:
    return {"name": name, "image": image, **fields}


def server(image: str = IMAGE, **fields: Any) -> Object:
    return container(image=image, ports=[{"name": "http", "containerPort": 8000}], **fields)


def deployment(name: str, *containers: Object, replicas: int = 1, **pod: Any) -> Object:
    labels = {"app": name}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [*containers], **pod}}
    spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec}


def job(name: str, *containers: Object, **pod: Any) -> Object:
    template = {"spec": {"containers": [*containers], "restartPolicy": "Never", **pod}}
    spec = {"template": template, "backoffLimit": 0}
    return {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": name}, "spec": spec}


def service(name: str) -> Object:
    spec = {"selector": {"app": name}, "ports": [{"port": 80, "targetPort": "http"}]}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec}


def config_map(name: str, **data: str) -> Object:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data}


def secret(name: str, **data: str) -> Object:
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": data}


def claim(name: str) -> Object:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    kind = "PersistentVolumeClaim"
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "spec": spec}
