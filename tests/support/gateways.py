"""Short forms for the objects of Gateway API."""

from __future__ import annotations

from typing import Any

Object = dict[str, Any]
GROUP = "gateway.networking.k8s.io"


def resource(kind: str, key: str, **spec: Any) -> Object:
    """Return an object; ``key`` is its name, or its namespace and name."""
    namespace, _, name = key.rpartition("/")
    meta = {"name": name} | (
        {} if kind == "GatewayClass" else {"namespace": namespace or "default"}
    )
    return {"apiVersion": f"{GROUP}/v1", "kind": kind, "metadata": meta, "spec": spec}


def listener(name: str, port: int = 80, protocol: str = "HTTP", **more: Any) -> Object:
    return {"name": name, "port": port, "protocol": protocol, **more}


def gateway(key: str, *listeners: Object, of_class: str = "podwire", **more: Any) -> Object:
    return resource("Gateway", key, gatewayClassName=of_class, listeners=[*listeners], **more)


def route(key: str, *rules: Object, host: str = "", parents: Any = ({"name": "edge"},)) -> Object:
    hosts = {"hostnames": host.split()} if host else {}
    return resource("HTTPRoute", key, parentRefs=[*parents], rules=[*rules], **hosts)


def backend(name: str, **more: Any) -> Object:
    return {"name": name, "port": 80, **more}


def rule(service: str, path: str = "/", *, filters: Any = (), **match: Any) -> Object:
    """Return a rule; a path that starts with ``=`` is exact, and ``service`` may be empty."""
    kind = "Exact" if path.startswith("=") else "PathPrefix"
    for key in {"headers", "queryParams"} & match.keys():
        match[key] = [{"name": name, "value": value} for name, value in match[key].items()]
    found = {"matches": [{"path": {"type": kind, "value": path.removeprefix("=")}, **match}]}
    return found | {"backendRefs": [backend(service)] if service else [], "filters": [*filters]}


def filter_of(kind: str, **settings: Any) -> Object:
    field = "urlRewrite" if kind == "URLRewrite" else kind[0].lower() + kind[1:]
    return {"type": kind, field: settings}


def mirror(service: str, **settings: Any) -> Object:
    return filter_of("RequestMirror", backendRef=backend(service), **settings)


def modifier(direction: str, *, remove: Any = (), add: Any = None, **to_set: str) -> Object:
    """Return a header modifier; ``direction`` is "Request" or "Response"."""
    lists = {"set": to_set, "add": add or {}}
    entries = {
        field: [{"name": name, "value": value} for name, value in pairs.items()]
        for field, pairs in lists.items()
    }
    return filter_of(f"{direction}HeaderModifier", **entries, remove=[*remove])


def regex(value: str, **name: str) -> Object:
    """Return the condition for a path or, with a ``name``, for a header or a parameter."""
    return {"type": "RegularExpression", "value": value, **name}


def grant(namespace: str, source: str, target: str, **more: Any) -> Object:
    """Let objects of the kind ``source`` in the default namespace refer to the kind ``target``."""
    sources = [{"group": GROUP, "kind": source, "namespace": "default"}]
    spec = {"from": sources, "to": [{"group": "", "kind": target, **more}]}
    return resource("ReferenceGrant", f"{namespace}/grant", **spec)


def echo(name: str, namespace: str = "default") -> list[Object]:
    """Return a pod of echo-basic, and its Service."""
    meta = {"name": name, "namespace": namespace, "labels": {"app": name}}
    container = {
        "name": "echo",
        "image": "registry.k8s.io/gateway-api/echo-basic:v1.5.1",
        "env": [{"name": "POD_NAME", "value": name}],
    }
    service = {"selector": {"app": name}, "ports": [{"port": 80, "targetPort": 3000}]}
    return [
        {"apiVersion": "v1", "kind": "Pod", "metadata": meta, "spec": {"containers": [container]}},
        {"apiVersion": "v1", "kind": "Service", "metadata": meta, "spec": service},
    ]


def reasons(status: Object) -> dict[str, str]:
    """Return the conditions of a status, as in ``{"Accepted": "False UnsupportedValue"}``."""
    return {e["type"]: f"{e['status']} {e['reason']}" for e in status.get("conditions", ())}
