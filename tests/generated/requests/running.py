"""Runs a case on one server."""

from __future__ import annotations

import contextlib
import http.client
import json
import ssl
import time
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Final, NamedTuple
from urllib.parse import urlencode

import yaml

from tests.generated.requests.cases import merge_patch, request_of
from tests.generated.requests.kinds import KINDS, NEW, TARGET
from tests.generated.requests.model import JSON, Body, Edit, Request
from tests.support.apiserver.api_servers import TOKEN
from tests.support.apiserver.real_apiserver import MAX_IDLE_S
from tests.support.harness import wait_for

if TYPE_CHECKING:
    from tests.generated.requests.model import Case, Object, Pairs
    from tests.support.apiserver.real_apiserver import Client

# Precedes what a policy reports about a request.
POLICY_MARK: Final = "told: "
# The body of an answer in an encoding that is not compared.
OPAQUE: Final = "<protobuf>"
_RBAC: Final = "rbac.authorization.k8s.io"
_DEFAULT_HEADERS: Final = {"Content-Type": JSON, "Accept": JSON, "User-Agent": "client/1.0"}
# Only a watch that misses its last event waits for so long.
_EVENT_TIMEOUT_S: Final = 10


class SetupError(Exception):
    """A server refused a request that precedes the compared one."""


class Answer(NamedTuple):
    """A response.  The body of a watch is the list of its events."""

    status: int
    body: Any
    warnings: tuple[str, ...] = ()
    media_type: str = JSON


class Outcome(NamedTuple):
    """What a server did; the objects are by kind and name."""

    sent: str
    answer: Answer
    before: dict[str, Object]
    after: dict[str, Object]


def _decoded(media_type: str, data: bytes) -> Any:
    if "protobuf" in media_type:
        return OPAQUE
    with contextlib.suppress(ValueError, yaml.YAMLError):
        if media_type == JSON:
            return json.loads(data)
        if media_type == "application/yaml":
            return json.loads(json.dumps(yaml.safe_load(data), default=str))
    return data.decode(errors="replace")


def _answer(response: http.client.HTTPResponse, data: bytes) -> Answer:
    media_type = response.headers.get_content_type()
    warnings = tuple(response.headers.get_all("Warning") or ())
    return Answer(response.status, _decoded(media_type, data), warnings, media_type)


class Connection:
    """A connection that sends any bytes and headers."""

    def __init__(self, server: Client) -> None:
        self.server = server
        context = ssl.create_default_context(cafile=server.ca)
        self.http = http.client.HTTPSConnection(
            "127.0.0.1", server.port, timeout=60, context=context
        )
        self._used_at = time.monotonic()

    def start(
        self, method: str, target: str, body: str | None, headers: Pairs
    ) -> http.client.HTTPResponse:
        """Send a request, and wait for the response's headers."""
        if time.monotonic() - self._used_at > MAX_IDLE_S:
            self.close()
        self._used_at = time.monotonic()
        data = (body or "").encode()
        self.http.putrequest(method, target)
        names = dict(headers)
        defaults = [pair for pair in _DEFAULT_HEADERS.items() if pair[0] not in names]
        for name, value in (*defaults, *headers, ("Authorization", f"Bearer {TOKEN}")):
            if value:
                self.http.putheader(name, value)
        self.http.putheader("Content-Length", str(len(data)))
        self.http.endheaders(data)
        return self.http.getresponse()

    def exchange(self, method: str, target: str, body: str | None, headers: Pairs) -> Answer:
        """Send a request, and read the whole response."""
        response = self.start(method, target, body, headers)
        return _answer(response, response.read())

    def close(self) -> None:
        self.http.close()


def policy_headers(policy: str, *, is_admin: bool) -> Pairs:
    """Return the headers of an administrator or of the case's user, to whom a policy applies."""
    groups = [policy, "system:masters" if is_admin else ""]
    user = ("Impersonate-User", "admin" if is_admin else "user-$TAG")
    return (user, *(("Impersonate-Group", group) for group in groups if group))


class Run:
    """One case on one server."""

    def __init__(self, connection: Connection, case: Case, tag: str) -> None:
        self._connection, self._case = connection, case
        self._values = {"$TAG": tag}

    def _fill(self, text: str) -> str:
        for name, value in self._values.items():
            text = text.replace(name, value)
        return text

    def _render(self, request: Request) -> tuple[str, str, str | None, Pairs]:
        query = urlencode([(name, self._fill(value)) for name, value in request.query])
        target = self._fill(request.path) + (f"?{query}" if query else "")
        text = None
        if body := request.body:
            read = self._send(Request("GET", body.read_from)) if body.read_from else None
            text = body.text(read.body if read and read.status == HTTPStatus.OK else None)
            if body.syntax == "yaml":
                # Filled in, these would be numbers.
                text = text.replace("$VERSION", "'$VERSION'").replace("$STALE", "'$STALE'")
            text = self._fill(text)
        headers = [(name, self._fill(value)) for name, value in request.headers]
        if "Content-Type" not in dict(headers):
            headers.append(("Content-Type", request.content_type if body else ""))
        return request.method, target, text, tuple(headers)

    def _send(self, request: Request) -> Answer:
        return self._connection.exchange(*self._render(request))

    def _must(self, request: Request) -> Object:
        answer = self._send(request)
        if answer.status >= HTTPStatus.MULTIPLE_CHOICES:
            raise SetupError(f"{request.method} {request.path}: {answer.status} {answer.body}")
        return answer.body

    def prepare(self) -> None:
        """Create the namespace and the user's role, which caches get while the rest is created."""
        case = self._case
        if case.kind.is_namespaced:
            metadata = {"name": "$TAG", "labels": {"policy": case.policy}}
            self._must(Request("POST", "/api/v1/namespaces", Body({"metadata": metadata})))
        if case.rule is None:
            return
        is_local = case.kind.is_namespaced and not case.is_shared
        root = f"/apis/{_RBAC}/v1/{'namespaces/$TAG/' if is_local else 'cluster'}"
        named = {"metadata": {"name": "$TAG"}}
        marker = {"apiGroups": [""], "resources": ["markers"], "verbs": ["get"]}
        self._must(Request("POST", f"{root}roles", Body(named | {"rules": [case.rule, marker]})))
        role = {"apiGroup": _RBAC, "kind": "Role" if is_local else "ClusterRole", "name": "$TAG"}
        binding = named | {"roleRef": role, "subjects": [{"kind": "User", "name": "user-$TAG"}]}
        self._must(Request("POST", f"{root}rolebindings", Body(binding)))

    def _has_role(self) -> bool:
        attributes = {"namespace": "$TAG", "resource": "markers", "verb": "get"}
        review = Body({"spec": {"user": "user-$TAG", "resourceAttributes": attributes}})
        path = "/apis/authorization.k8s.io/v1/subjectaccessreviews"
        return bool(self._must(Request("POST", path, review))["status"]["allowed"])

    def _set_up(self) -> dict[str, Object]:
        case, kind = self._case, self._case.kind
        versions = []
        for request in (*case.fixtures, *(each for _, step in case.prelude for each in step)):
            metadata = self._must(request)["metadata"]
            if request.path.startswith(kind.collection) and "resourceVersion" in metadata:
                versions.append(metadata["resourceVersion"])
        # This waits for the cache, from which the request may be answered.
        before = self._objects(("resourceVersion", max(versions, key=int)))
        target = before[f"{kind.kind} {self._fill(kind.name_of(TARGET))}"]["metadata"]
        self._values |= {
            "$UID": target["uid"],
            "$VERSION": target["resourceVersion"],
            "$STALE": versions[0],
        }
        query = request_of(case).query
        if ("continue", "$CONTINUE") in query:
            first = (("limit", "1"), *[("labelSelector", "case=$TAG")] * case.is_shared)
            path = case.request.path.replace("/watch/", "/")
            path = path.removesuffix(f"/{kind.name_of(TARGET)}")
            page = self._must(Request("GET", path, query=first))
            self._values["$CONTINUE"] = page["metadata"].get("continue", "")
        if case.rule is not None:
            wait_for("the role has its effect", self._has_role)
        return before

    def _objects(self, *query: tuple[str, str]) -> dict[str, Object]:
        kind = self._case.kind
        own = () if kind.is_namespaced else (("labelSelector", "case=$TAG"),)
        items = self._must(Request("GET", kind.collection, query=(*query, *own)))["items"]
        found = {f"{kind.kind} {each['metadata']['name']}": each for each in items}
        # A write may have removed the label.
        paths = [] if kind.is_namespaced or query else [kind.path_of(TARGET), kind.path_of(NEW)]
        if self._case.subresource == "eviction":
            paths.append(KINDS["PodDisruptionBudget"].path_of(TARGET))
        for path in paths:
            answer = self._send(Request("GET", path))
            if answer.status == HTTPStatus.OK:
                found[f"{answer.body['kind']} {answer.body['metadata']['name']}"] = answer.body
        for obj in found.values():
            obj.pop("kind", None)
            obj.pop("apiVersion", None)
        return found

    def _make_events(self) -> int:
        """Change each object, the target last, and return the resourceVersion of that."""
        kind = self._case.kind
        self._send(merge_patch(kind.path_of("b"), Edit("metadata.labels.tier", "front")))
        self._send(merge_patch(kind.path_of("c"), Edit("metadata.labels.tier", "back")))
        self._send(Request("DELETE", kind.path_of("b")))
        last = merge_patch(kind.path_of(TARGET), Edit("metadata.annotations.note", "last"))
        return int(self._must(last)["metadata"]["resourceVersion"])

    def _watch(self, rendered: tuple[str, str, str | None, Pairs]) -> Answer:
        with contextlib.closing(Connection(self._connection.server)) as own:
            response = own.start(*rendered)
            last = self._make_events()
            if own.http.sock:
                own.http.sock.settimeout(_EVENT_TIMEOUT_S)
            if response.status == HTTPStatus.OK and "protobuf" in response.headers["Content-Type"]:
                return _answer(response, b"")
            events, rest = _read_events(response, last)
            answer = _answer(response, rest)
            return answer._replace(body=events) if events or not rest else answer

    def outcome(self) -> Outcome:
        """Create the objects, send the request, and read the objects again."""
        case, before = self._case, self._set_up()
        request = request_of(case)
        method, target, body, headers = self._render(request)
        if case.policy or case.rule is not None:
            user = policy_headers(case.policy, is_admin=case.rule is None)
            headers += tuple((name, self._fill(value)) for name, value in user)
        rendered = (method, target, body, headers)
        try:
            answer = (
                self._watch(rendered)
                if request.may_stream
                else self._connection.exchange(*rendered)
            )
        except (OSError, http.client.HTTPException) as error:
            self._connection.close()
            answer = Answer(HTTPStatus.INTERNAL_SERVER_ERROR, f"no response: {error!r}")
        shown = [f"{name}: {value}" for name, value in headers if value or name != "Content-Type"]
        sent = "\n".join((f"{method} {target}", *shown, *([body] if body else [])))
        return Outcome(sent, answer, before, self._objects())


def _read_events(response: http.client.HTTPResponse, last: int) -> tuple[list[Object], bytes]:
    """Return the events up to the resourceVersion ``last``, and the bytes that are no event."""
    events: list[Object] = []
    pending = b""
    try:
        while line := response.readline():
            pending += line
            event = _decoded(JSON, pending) if line.rstrip().endswith(b"}") else None
            if not isinstance(event, dict) or event.keys() != {"type", "object"}:
                continue
            events.append(event)
            pending = b""
            version = event["object"].get("metadata", {}).get("resourceVersion")
            if event["type"] != "BOOKMARK" and int(version or 0) >= last:
                break
    except TimeoutError:
        events.append({"type": "TIMEOUT", "object": {}})
    return events, pending
