"""Builds attempts with only the few steps that a test needs."""

from __future__ import annotations

from typing import Any

from podwire.diagnosis.core.model.attempt import Attempt, Client, Destination, Exchange

CLIENT = Client("client", "node-0", "10.244.0.5", pod="client")
SERVER_IP = "10.244.1.5"


def header(src: str = CLIENT.ip, dst: str = SERVER_IP, **fields: Any) -> dict[str, Any]:
    return {"src": src, "dst": dst, "flags": "S", "ttl": 64, **fields}


def step(node: str, event: str = "route", **fields: Any) -> Any:
    """Return a step of a request in a root namespace."""
    texts = dict.fromkeys(
        ("stage", "packet", "reason", "next_hop", "mac", "origin", "in_device"), ""
    )
    place = {"at": 0.0, "node": node, "netns": "root", "device": "eth0"}
    packet = {"direction": "request", "header": header(), "outer": None, "rule": None}
    paths = {"next_hops": [], "floods": False, "is_copy": False}
    return texts | place | packet | paths | {"event": event, "detail": event} | fields


def exchange(*steps: Any, **fields: Any) -> Exchange:
    """Return a connection to port 80 of ``SERVER_IP`` that has timed out."""
    target = {"purpose": "connect", "protocol": "tcp", "address": SERVER_IP, "port": 80}
    outcome = {"result": "timeout", "text": "no response within 1 s"}
    return Exchange(steps=steps, **target | outcome | fields)


def attempt(
    *exchanges: Exchange, host: str = SERVER_IP, target: str = "", **fields: Any
) -> Attempt:
    """Return an attempt of ``CLIENT``; ``target`` is an object such as "Pod/web"."""
    kind, _, name = target.partition("/")
    namespace = "default" if target else ""
    destination = Destination(host, host, 80, "tcp", kind=kind, name=name, namespace=namespace)
    return Attempt(destination=destination, exchanges=exchanges, **{"client": CLIENT} | fields)
