"""Sends a seed's writes to both servers, and compares the codes and the objects afterwards."""

from __future__ import annotations

import contextlib
import copy
import http.client
import json
import random
import ssl
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from tests.generated.patches.objects import DEFINITIONS, KINDS, Kind, Obj
from tests.generated.patches.writes import JSON, Write, first_write, next_write
from tests.support.apiserver.api_comparison import NAMESPACE, Servers, differences, our_api_server
from tests.support.apiserver.api_servers import TOKEN
from tests.support.apiserver.real_apiserver import real_api_server
from tests.support.harness import wait_for

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from tests.support.apiserver.real_apiserver import Client

WRITES_PER_SEED: Final = 12
_CHOSEN_BY_SERVER: Final = ("uid", "resourceVersion", "creationTimestamp", "generation")
# Kubernetes records ownership before its admission plug-ins and strategies set or clear these
# fields of a spec, and Podwire afterwards.
_OWNED_DIFFERENTLY: Final = {
    "Pod": ("preemptionPolicy", "serviceAccount", "serviceAccountName", "tolerations"),
    "Service": ("clusterIP", "clusterIPs", "externalTrafficPolicy", "ipFamilies", "ipFamilyPolicy"),
}


class Outcome(NamedTuple):
    """The number of a seed's writes that were compared, and the first difference."""

    writes: int
    problems: list[str]


def _collection(kind: Kind) -> str:
    root = "apis" if "/" in kind.api_version else "api"
    return f"/{root}/{kind.api_version}/namespaces/{NAMESPACE}/{kind.name.lower()}s"


def prepare(servers: Servers) -> None:
    """Create the namespace and the definitions."""
    servers.prepare()
    for client in servers:
        for definition in DEFINITIONS:
            client.send(
                "POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition
            )
    wait_for(
        "the custom resources are served",
        lambda: all(c.send("GET", _collection(k)).status == 200 for c in servers for k in KINDS),
        60,
    )


@contextlib.contextmanager
def both_servers(directory: Path) -> Iterator[Servers]:
    """Run Podwire's API server and the real one."""
    for name in ("ours", "real"):
        (directory / name).mkdir()
    with real_api_server(directory / "real") as real, our_api_server(directory / "ours") as ours:
        servers = Servers(ours, real)
        prepare(servers)
        yield servers


class _Side:
    """One server's copy of an object."""

    def __init__(self, client: Client, kind: Kind, name: str) -> None:
        context = ssl.create_default_context(cafile=client.ca)
        self._connection = http.client.HTTPSConnection(
            "127.0.0.1", client.port, timeout=60, context=context
        )
        self._collection, self._name = _collection(kind), name
        self.obj: Obj = {}

    def close(self) -> None:
        self._connection.close()

    def _request(self, write: Write) -> tuple[int, Obj]:
        parts = () if write.method == "POST" else (self._name, write.subresource)
        path = "/".join(filter(None, (self._collection, *parts)))
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": write.media_type}
        body = None if write.body is None else json.dumps(write.body)
        self._connection.request(write.method, f"{path}?{write.query}", body, headers)
        response = self._connection.getresponse()
        return response.status, json.loads(response.read())

    def send(self, write: Write) -> tuple[Obj, str]:
        """Return what is compared of a write, and the message of its error."""
        if write.method == "PUT":
            write = write._replace(body=copy.deepcopy(write.body))
            write.body["metadata"]["resourceVersion"] = self.obj["metadata"]["resourceVersion"]
        try:
            code, answer = self._request(write)
        except http.client.RemoteDisconnected:  # after a panic
            code, answer = 500, {}
        _, self.obj = self._request(Write("GET", JSON, None, ""))
        causes = answer.get("details", {}).get("causes", ()) if code == 409 else ()
        conflicts = sorted(f"{each['message']}: {each['field']}" for each in causes)
        outcome = {"code": code, "conflicts": conflicts, "object": _comparable(self.obj)}
        return outcome, answer.get("message", "")


def _without_empty(value: Any) -> Any:
    """Return a built-in object without empty values, of which only Go's types drop some."""
    if isinstance(value, dict):
        members = ((key, _without_empty(each)) for key, each in value.items())
        return {key: each for key, each in members if each}
    return [_without_empty(each) for each in value] if isinstance(value, list) else value


def _has_repetitions(metadata: Obj) -> bool:
    """Kubernetes drops a repeated owner, and a patch shuffles repeated finalizers."""
    lists = (metadata.get(key, ()) for key in ("ownerReferences", "finalizers"))
    return any(each.count(item) > 1 for each in lists for item in each)


def _bare(obj: Obj) -> Obj:
    return {**obj, "metadata": None}


def _comparable(stored: Obj) -> Obj:
    if stored["kind"] == "Status":
        return {}
    obj = copy.deepcopy(stored)
    for key in _CHOSEN_BY_SERVER:
        obj["metadata"].pop(key, None)
    if references := obj["metadata"].get("ownerReferences"):
        references[:] = [each for at, each in enumerate(references) if each not in references[:at]]
    entries = obj["metadata"].pop("managedFields", ())
    if obj["kind"] == "Pod":
        obj.get("status", {}).pop("qosClass", None)
    if obj["kind"] == "Service":
        obj["spec"] |= {"clusterIP": None, "clusterIPs": None}
    for each in entries:
        owned = each["fieldsV1"].get("f:spec")
        for key in _OWNED_DIFFERENTLY.get(obj["kind"], ()) if owned else ():
            owned.pop(f"f:{key}", None)
            if not owned:
                each["fieldsV1"].pop("f:spec", None)
    # The order of entries depends on the second in which each write arrives.
    managers = {
        f"{each['manager']} {each['operation']} {each.get('subresource', '')}": each
        | {"time": "time" in each}
        for each in entries
        if each["fieldsV1"]
    }
    return {**(obj if "." in obj["apiVersion"] else _without_empty(obj)), "managers": managers}


def compare(servers: Servers, seed: int, prefix: str = "seed") -> Outcome:
    """Run the writes of a seed until the servers differ."""
    rng, kind, name = random.Random(seed), KINDS[seed % len(KINDS)], f"{prefix}-{seed}"
    with (
        contextlib.closing(_Side(servers.ours, kind, name)) as ours,
        contextlib.closing(_Side(servers.real, kind, name)) as real,
    ):
        write = first_write(rng, kind, name)
        for count in range(1, WRITES_PER_SEED + 1):
            before = real.obj
            (found, our_message), (wanted, message) = ours.send(write), real.send(write)
            # Where Kubernetes itself fails, any refusal is right.
            if wanted["code"] == 500 and 400 <= found["code"] < 500:
                wanted |= {key: found[key] for key in ("code", "conflicts")}
            if problems := [*differences(found, wanted)]:
                context = f"{kind.name}, write {count}: {json.dumps(write)}"
                messages = f"messages: ours {our_message!r}, real {message!r}"
                return Outcome(
                    count, [context, *problems, messages, f"before: {json.dumps(before)}"]
                )
            if not wanted["object"]:
                break
            if _has_repetitions(ours.obj["metadata"]):
                break
            is_same = not any(
                "'-'" in each for each in differences(_bare(ours.obj), _bare(real.obj))
            )
            write = next_write(rng, kind, real.obj, is_identical=is_same)
    return Outcome(count, [])
