"""Reads the whole content of an etcd over HTTP, without a client library."""

from __future__ import annotations

import base64
import hashlib
import http.client
import json
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Iterator

TIMEOUT_S = 30.0
# Longer values are compared by their hash.
_SHOWN_BYTES = 64
_ALL = {"key": "AA==", "range_end": "AA=="}
# These count down while the server runs.
_CHANGING = ("ttl",)


class EtcdReader:
    """Reads the etcd at ``host:port``, as a user if one is named."""

    def __init__(self, address: str, user: str = "", password: str = "") -> None:
        self._address = address
        self._headers: dict[str, str] = {}
        if user:
            answer = self.call("auth/authenticate", name=user, password=password)
            self._headers["Authorization"] = answer["token"]

    def call(self, path: str, **message: Any) -> dict[str, Any]:
        """Call a method of etcd's JSON API; raise AssertionError if it fails."""
        status, text = self._ask("POST", f"/v3/{path}", json.dumps(message))
        assert status == 200, f"{path}: {status} {text}"
        found: dict[str, Any] = json.loads(text)
        return found

    def _ask(self, method: str, path: str, body: str = "") -> tuple[int, str]:
        """Return the status and text of a response."""
        connection = http.client.HTTPConnection(self._address, timeout=TIMEOUT_S)
        try:
            connection.request(method, path, body, self._headers)
            answer = connection.getresponse()
            return answer.status, answer.read().decode()
        finally:
            connection.close()

    def keys(self, revision: int = 0) -> dict[str, str]:
        """Every key at a revision (0: the newest) with a line of text: its revisions and value."""
        answer = self.call("kv/range", **_ALL, revision=str(revision))
        return dict(_line(kv) for kv in answer.get("kvs", []))

    def revisions(self) -> tuple[int, int]:
        """The oldest revision that can be read and the newest."""
        newest = int(self.call("kv/range", key="AA==")["header"]["revision"])
        first = next(self._watch(1))
        return int(first.get("compact_revision", 1)), newest

    def _watch(self, start: int) -> Iterator[dict[str, Any]]:
        """Return the responses to a watch of all keys, without the creation confirmation."""
        connection = http.client.HTTPConnection(self._address, timeout=TIMEOUT_S)
        request = {"create_request": {**_ALL, "start_revision": str(start)}}
        try:
            connection.request("POST", "/v3/watch", json.dumps(request), self._headers)
            for line in connection.getresponse():
                result = json.loads(line)["result"]
                if "events" in result or "compact_revision" in result:
                    yield result
        finally:
            connection.close()

    def history(self) -> list[str]:
        """Every change since the oldest revision, a line each."""
        oldest, newest = self.revisions()
        lines: list[str] = []
        for result in self._watch(oldest):
            for event in result["events"]:
                key, line = _line(event["kv"])
                lines.append(f"{event.get('type', 'PUT')} {key}: {line}")
                last = int(event["kv"]["mod_revision"])
            if last >= newest:
                break
        return lines

    def leases(self, shortest_s: int = 0) -> dict[str, dict[str, Any]]:
        """Leases granted for at least ``shortest_s``: their TTL and keys."""
        found = {}
        for lease in self.call("lease/leases").get("leases", []):
            told = self.call("lease/timetolive", ID=lease["ID"], keys=True)
            if int(told["grantedTTL"]) >= shortest_s:
                keys = sorted(_text(key) for key in told.get("keys", []))
                found[lease["ID"]] = {"granted": int(told["grantedTTL"]), "keys": keys}
        return dict(sorted(found.items()))

    def access(self) -> dict[str, Any]:
        """Whether auth is on, every user's roles and every role's permissions."""
        status = _without_header(self.call("auth/status"))
        users = self.call("auth/user/list").get("users", [])
        roles = self.call("auth/role/list").get("roles", [])
        return {
            "status": status,
            "users": {u: self.call("auth/user/get", name=u).get("roles", []) for u in users},
            "roles": {r: self.call("auth/role/get", role=r).get("perm", []) for r in roles},
        }

    def alarms(self) -> list[dict[str, Any]]:
        found: list[dict[str, Any]] = self.call("maintenance/alarm").get("alarms", [])
        return found

    def v2(self, *hidden: str) -> dict[str, Any]:
        """The keys of the v2 API and its events; listings leave ``hidden`` keys out.

        The newest event must be one that made or changed a key that still exists.
        """
        keys = {key: self._v2_node(key) for key in ("/", *hidden)}
        newest = max(_indexes(keys["/"]))
        events, at = [], 1
        while at <= newest:
            path = f"/v2/keys/?recursive=true&wait=true&waitIndex={at}"
            event = json.loads(self._ask("GET", path)[1])
            events.append(json.dumps(_without_changing(event), sort_keys=True))
            at = event["node"]["modifiedIndex"] + 1
        return {"keys": keys, "events": events}

    def _v2_node(self, key: str) -> dict[str, Any]:
        status, text = self._ask("GET", f"/v2/keys{key}?recursive=true&sorted=true")
        assert status == 200, text
        found: dict[str, Any] = _without_changing(json.loads(text)["node"])
        return found


def _indexes(node: dict[str, Any]) -> Iterator[int]:
    yield node.get("modifiedIndex", 0)
    for child in node.get("nodes", []):
        yield from _indexes(child)


def _without_header(message: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in message.items() if name != "header"}


def _without_changing(value: Any) -> Any:
    """A JSON value without the fields that count down."""
    if isinstance(value, dict):
        return {
            name: _without_changing(part) for name, part in value.items() if name not in _CHANGING
        }
    return [_without_changing(part) for part in value] if isinstance(value, list) else value


def _text(data: str) -> str:
    """Decode base64; every byte becomes one character."""
    return base64.b64decode(data).decode("latin-1")


def _line(kv: dict[str, str]) -> tuple[str, str]:
    """A key, and a line of text with its revisions, lease and value."""
    value = base64.b64decode(kv.get("value", ""))
    shown = repr(value.decode("latin-1"))
    if len(value) > _SHOWN_BYTES:
        shown = f"{len(value)} bytes, sha256 {hashlib.sha256(value).hexdigest()[:16]}"
    numbers = [f"{name} {kv[name]}" for name in _NUMBERS if name in kv]
    return _text(kv["key"]), ", ".join([*numbers, shown])


_NUMBERS = ("create_revision", "mod_revision", "version", "lease")
