"""Records the default roles and bindings of the real kube-apiserver as Podwire's own.

python -m tests.support.apiserver.default_roles
"""

from __future__ import annotations

import json
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.apiserver.rbac.core.defaults import RECORDED
from tests.support.apiserver.real_apiserver import real_api_server

if TYPE_CHECKING:
    from tests.support.apiserver.real_apiserver import Client

_VERSION: Final = "rbac.authorization.k8s.io/v1"
_KINDS: Final = ("ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding")
_METADATA: Final = ("name", "namespace", "labels", "annotations")
_SELECTOR: Final = "kubernetes.io/bootstrapping=rbac-defaults"


def default_roles(client: Client) -> list[dict[str, Any]]:
    """Return a server's default roles and bindings, without what differs between clusters."""
    found = []
    for kind in _KINDS:
        path = f"/apis/{_VERSION}/{kind.lower()}s?labelSelector={_SELECTOR}"
        for obj in client.send("GET", path).body["items"]:
            metadata = {key: obj["metadata"][key] for key in _METADATA if key in obj["metadata"]}
            content = {key: value for key, value in obj.items() if value is not None}
            found.append({"apiVersion": _VERSION, "kind": kind, **content, "metadata": metadata})
    return found


def _text(obj: dict[str, Any]) -> str:
    """Return JSON with one line for each field, rule and subject."""

    def value(of: Any) -> str:
        if not isinstance(of, list):
            return json.dumps(of)
        return "[\n" + ",\n".join(f"    {json.dumps(each)}" for each in of) + "\n  ]"

    return "{\n" + ",\n".join(f'  "{key}": {value(of)}' for key, of in obj.items()) + "\n}"


if __name__ == "__main__":
    with (
        tempfile.TemporaryDirectory() as directory,
        real_api_server(Path(directory), rbac=True) as real,
    ):
        RECORDED.write_text("[\n" + ",\n".join(map(_text, default_roles(real))) + "\n]\n")
