"""Reads objects of the API server as ``kubectl get -o json`` does, without starting a program."""

from __future__ import annotations

import http.client
import json
from typing import Any, Final
from urllib.parse import urlencode, urlsplit

from podwire.emulator.kube.client.config import KubeConfig

TIMEOUT_S: Final = 30.0
# The path before the resource's name, and whether it is in a namespace.
_RESOURCES: Final = {
    "nodes": ("/api/v1", False),
    "endpoints": ("/api/v1", True),
    "events": ("/api/v1", True),
    "pods": ("/api/v1", True),
    "services": ("/api/v1", True),
    "deployments": ("/apis/apps/v1", True),
}
_NAMES: Final = {
    "deploy": "deployments",
    "deployment": "deployments",
    "node": "nodes",
    "pod": "pods",
    "service": "services",
    "svc": "services",
}
_OPTIONS: Final = {"-l": "labelSelector", "--field-selector": "fieldSelector"}


def path_of(*argv: str) -> str | None:
    """The path that ``kubectl get ARGV`` reads; None if this module does not know it."""
    words: list[str] = []
    query: dict[str, str] = {}
    namespace = "default"
    rest = iter(argv)
    for word in rest:
        option, _, value = word.partition("=") if word.startswith("--") else (word, "", "")
        if option in _OPTIONS:
            query[_OPTIONS[option]] = value or next(rest)
        elif option == "-n":
            namespace = next(rest)
        elif option == "-A":
            namespace = ""
        elif option.startswith("-"):
            return None
        else:
            words.append(word)
    resource = _NAMES.get(words[0], words[0])
    if resource not in _RESOURCES or len(words) > 2:
        return None
    prefix, is_namespaced = _RESOURCES[resource]
    place = f"/namespaces/{namespace}" if is_namespaced and namespace else ""
    name = f"/{words[1]}" if len(words) == 2 else ""
    return f"{prefix}{place}/{resource}{name}" + (f"?{urlencode(query)}" if query else "")


def read(kubeconfig: str, path: str) -> tuple[int, Any]:
    """Return the status and the JSON with which a kubeconfig's cluster responds."""
    config = KubeConfig.from_file(kubeconfig)
    server = urlsplit(config.server)
    assert server.hostname is not None
    connection = http.client.HTTPSConnection(
        server.hostname, server.port, timeout=TIMEOUT_S, context=config.ssl_context()
    )
    try:
        connection.request("GET", path, headers={"Authorization": f"Bearer {config.token}"})
        answer = connection.getresponse()
        return answer.status, json.load(answer)
    finally:
        connection.close()
