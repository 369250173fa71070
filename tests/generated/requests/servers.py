"""Starts both API servers, and gives them the definitions and policies of ``cluster.yaml``."""

from __future__ import annotations

import contextlib
import json
from http import HTTPStatus
from pathlib import Path
from typing import TYPE_CHECKING, Final

import yaml

from podwire.agents.apiserver.config import UserInfo
from tests.generated.requests.kinds import KINDS
from tests.generated.requests.running import POLICY_MARK, Connection, policy_headers
from tests.support.apiserver.api_servers import TOKEN
from tests.support.apiserver.real_apiserver import Client, real_api_server
from tests.support.harness import wait_for

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.generated.requests.model import Object

# The same user as in the real server's token file.
OUR_SETTINGS: Final = {
    "rbac": True,
    "tokens": {TOKEN: UserInfo("tester", ("system:masters",), "1")},
}
_ADDRESS_FILE: Final = "address.json"
_ADMISSION: Final = "/apis/admissionregistration.k8s.io/v1"
_DEFINITIONS: Final = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"


@contextlib.contextmanager
def real_server(directory: Path) -> Iterator[Client]:
    """Run kube-apiserver, so that ``served_in`` finds it."""
    with real_api_server(directory, rbac=True) as client:
        install(client)
        (directory / _ADDRESS_FILE).write_text(json.dumps([client.port, client.ca]))
        try:
            yield client
        finally:
            (directory / _ADDRESS_FILE).unlink()


def served_in(directory: Path) -> contextlib.closing[Client]:
    """Return a client of the server that another process runs, as soon as that is ready."""
    path = directory / _ADDRESS_FILE
    wait_for(f"--serve {directory} is ready", lambda: path.exists() and path.read_text(), 180)
    return contextlib.closing(Client(*json.loads(path.read_text())))


def _policy(name: str, reports: list[list[str]]) -> Object:
    everything = {key: ["*"] for key in ("apiGroups", "apiVersions", "operations")}
    spec = {
        "matchConstraints": {
            "resourceRules": [everything | {"resources": ["*/*"]}],
            "namespaceSelector": {"matchExpressions": [_is_labelled(name)]},
        },
        "matchConditions": [{"name": "user", "expression": f"'{name}' in request.userInfo.groups"}],
        "validations": [
            {"expression": f"!({condition})", "messageExpression": f"'{POLICY_MARK}' + {text}"}
            for condition, text in reports
        ],
    }
    return {"metadata": {"name": name}, "spec": spec}


def _is_labelled(policy: str) -> Object:
    return {"key": "policy", "operator": "In", "values": [policy]}


def install(client: Client) -> None:
    """Create what all cases share, and wait until it has its effect."""
    cluster = yaml.safe_load(Path(__file__).with_name("cluster.yaml").read_text())
    objects = [(_DEFINITIONS, each) for each in cluster["definitions"]]
    for name, reports in cluster["policies"].items():
        binding = {"policyName": name, "validationActions": [name.title()]}
        objects += [
            (f"{_ADMISSION}/validatingadmissionpolicies", _policy(name, reports)),
            (
                f"{_ADMISSION}/validatingadmissionpolicybindings",
                {"metadata": {"name": name}, "spec": binding},
            ),
        ]
    for path, obj in objects:
        response = client.send("POST", path, obj)
        assert response.status == HTTPStatus.CREATED, response
    for kind in KINDS.values():
        # Also the cache of a custom resource starts with its first use.
        path = f"{kind.root}/{kind.plural}?resourceVersion=0"
        wait_for(path, lambda path=path: client.send("GET", path).status == HTTPStatus.OK)
    with contextlib.closing(Connection(client)) as connection:
        for name in cluster["policies"]:
            wait_for(f"the policy {name} acts", lambda name=name: _reports(connection, name))


def _reports(connection: Connection, policy: str) -> bool:
    zone = KINDS["Zone"]
    body = json.dumps(zone.identity("") | {"metadata": {"name": "probe"}})
    headers = policy_headers(policy, is_admin=True)
    answer = connection.exchange("POST", f"{zone.collection}?dryRun=All", body, headers)
    return POLICY_MARK in f"{answer.warnings}{answer.body}"
