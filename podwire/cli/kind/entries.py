"""Recognizes kubeconfigs, and the entries in them that Podwire wrote.

Real kind uses the same entry names, so only the credentials tell the two apart.  They also identify
the entries that releases before 0.3.0 stored, and those of clusters that no longer exist.
"""

from __future__ import annotations

import base64
from typing import TYPE_CHECKING, Any, Final

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec

from podwire.cluster.state.credentials import ADMIN, MASTERS

if TYPE_CHECKING:
    Document = dict[str, Any]

# The lists of a kubeconfig, and the field that holds the content of each entry.
LISTS: Final = {"clusters": "cluster", "contexts": "context", "users": "user"}
_FIELDS: Final = {*LISTS, "apiVersion", "current-context", "extensions", "preferences"}


def is_kubeconfig(document: object) -> bool:
    """True for a kubeconfig.  kubectl does not require ``kind``; without it, the shape decides."""
    if not isinstance(document, dict) or document.get("apiVersion", "v1") != "v1":
        return False
    lists = {key: document.get(key) or [] for key in LISTS}
    for found in lists.values():
        if not isinstance(found, list) or not all(isinstance(each, dict) for each in found):
            return False
    if "kind" in document:
        return bool(document["kind"] == "Config")
    return (
        document.keys() <= _FIELDS
        and all(each.keys() == {"name", LISTS[key]} for key in LISTS for each in lists[key])
        and (any(lists.values()) or bool(document.keys() & {"apiVersion", "current-context"}))
    )


def split(document: Document, name: str) -> tuple[list[str], list[str]]:
    """Return the ``LISTS`` whose entry ``name`` is Podwire's, and those where it is foreign."""
    named = {
        key: [_content(each, key) for each in document.get(key) or () if each.get("name") == name]
        for key in LISTS
    }
    has_user = bool(named["users"]) and all(map(_is_own_user, named["users"]))
    has_cluster = (
        all(_is_own_cluster(each, has_user=has_user) for each in named["clusters"])
        if named["clusters"]
        else has_user
    )
    has_context = has_cluster and all(each.get("cluster") == name for each in named["contexts"])
    is_own = {"clusters": has_cluster, "contexts": has_context, "users": has_user}
    present = [key for key in LISTS if named[key]]
    return [key for key in present if is_own[key]], [key for key in present if not is_own[key]]


def _content(entry: Document, key: str) -> Document:
    content = entry.get(LISTS[key])
    return content if isinstance(content, dict) else {}


def _is_own_user(user: Document) -> bool:
    """Return whether Podwire wrote a user; kubeadm's has no token, and by default an RSA key."""
    subject = f"CN={ADMIN},O={MASTERS}"
    return (
        "token" in user
        and _ec_certificate(user.get("client-certificate-data"), subject) is not None
    )


def _is_own_cluster(cluster: Document, *, has_user: bool) -> bool:
    """Return whether Podwire wrote a cluster entry.

    kubeadm's CA has no path length limit, and by default an RSA key.
    """
    if not cluster.keys() & {"certificate-authority", "certificate-authority-data"}:
        return has_user  # kubectl removes the CA when it sets insecure-skip-tls-verify
    found = _ec_certificate(cluster.get("certificate-authority-data"), "CN=kubernetes")
    limit = x509.BasicConstraints(ca=True, path_length=0)
    try:
        return found is not None and any(each.value == limit for each in found.extensions)
    except ValueError, x509.DuplicateExtension, x509.UnsupportedGeneralNameType:
        return False


def _ec_certificate(data: object, subject: str) -> x509.Certificate | None:
    """The embedded certificate, if it has this subject and an elliptic curve key."""
    if not isinstance(data, str):
        return None
    try:
        found = x509.load_pem_x509_certificate(base64.b64decode(data))
        is_ec = isinstance(found.public_key(), ec.EllipticCurvePublicKey)
        return found if is_ec and found.subject.rfc4514_string() == subject else None
    except ValueError, UnsupportedAlgorithm, x509.InvalidVersion:
        return None
