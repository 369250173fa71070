"""Rewrites the kubeconfig of a test's child processes, so that they use a proxy (pure)."""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.client.config import KubeConfig

if TYPE_CHECKING:
    Document = dict[str, Any]

_CREDENTIALS: Final = frozenset(("token", "client-certificate-data", "client-key-data"))


class Redirection(NamedTuple):
    """A kubeconfig.  Unless it ``is_complete``, clients must read the original files after it."""

    document: Document
    is_complete: bool


def redirect(
    original: Document, name: str, admin: KubeConfig, proxy: Document, *, is_one_file: bool
) -> Redirection | None:
    """Point the administrator's contexts for the cluster ``name`` to the kubeconfig ``proxy``.

    Returns None if ``original`` has no such context.  Credentials of other clusters are not copied.
    """
    digest = hashlib.sha256(admin.server.encode()).hexdigest()[:8]
    entry = f"podwire-attached-{digest}"
    contexts = _by_name(original, "contexts")
    redirected = [
        {**each, "context": {**each["context"], "cluster": entry, "user": entry}}
        for each in contexts.values()
        # The first case is that of a test whose parent process is attached too.
        if each["context"].get("cluster") == entry or _is_admin(original, each, name, admin)
    ]
    if not redirected:
        return None
    document: Document = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{**proxy["clusters"][0], "name": entry}],
        "users": [{**proxy["users"][0], "name": entry}],
        "contexts": redirected,
        "current-context": original.get("current-context") or "",
    }
    # Programs pass a single path on, as in 'helm --kubeconfig "$KUBECONFIG"'.
    is_complete = is_one_file and len(redirected) == len(contexts)
    for key in ("clusters", "users") if is_complete else ():
        document[key] += [each for each in original[key] if each.get("name") != entry]
    return Redirection(document, is_complete)


def _by_name(document: Document, key: str) -> dict[str, Document]:
    """Return the entries of a list; as in kubectl, the first of each name counts."""
    found: dict[str, Document] = {}
    for each in document[key]:
        found.setdefault(str(each.get("name")), each)
    return found


def _is_admin(document: Document, context: Document, name: str, admin: KubeConfig) -> bool:
    """Return whether a context gives exactly the administrator's access to the cluster."""
    try:
        found = KubeConfig.from_dict(document, str(context.get("name")))
    except UsageError:
        return False
    user = _by_name(document, "users").get(str(context["context"].get("user")))
    if user is None or not user["user"].keys() <= _CREDENTIALS:
        return False  # it may impersonate another user
    # The API server prefers a certificate to a token.
    has_credentials = (
        found.client_cert_pem == admin.client_cert_pem
        if found.client_cert_pem
        else found.token == admin.token != ""
    )
    # The entry of 'podwire kind' may have a published port.
    has_server = found.server == admin.server or context["context"]["cluster"] == f"kind-{name}"
    return has_credentials and has_server
