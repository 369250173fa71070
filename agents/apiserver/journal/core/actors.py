"""Distinguishes the writes of users from those of the cluster's own programs.

A user name is not enough: a user may run kubectl with a kubelet's credentials, and a daemon that
was installed from a manifest has any service account.  So the program counts first.  A client can
pretend to be another one; the journal is an aid to diagnosis, and no audit log.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.objects import items, name_of

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

API_SERVER: Final = "system:apiserver"
# The control plane's own user agent where it acts as an administrator.
CONTROL_PLANE_AGENT: Final = "podwire/control-plane"
# The user agents of Podwire's controllers and daemons, and of the programs that they emulate.
_OWN_PROGRAMS: Final = frozenset((
    "calico-kube-controllers", "calico-node", "gateway-proxy", "kube-apiserver",
    "kube-controller-manager", "kube-proxy", "kube-scheduler", "kubelet", "metallb-controller",
    "metallb-speaker", "nginx-ingress-controller", "speaker", "tigera-operator", "weave-kube-utils",
))  # fmt: skip
_USERS_TOOLS: Final = frozenset(("kubectl", "calicoctl", "Helm", "curl"))
_COMPONENT_PREFIXES: Final = ("system:node", "system:kube-", API_SERVER)
# Controllers create these in each namespace, by kind and name.
_IN_EVERY_NAMESPACE: Final = (("ServiceAccount", "default"), ("ConfigMap", "kube-root-ca.crt"))


def is_users_write(user: str, user_agent: str) -> bool:
    """Return whether a user, or a program that a user runs, has sent a request."""
    program = user_agent.partition("/")[0]
    if program in _USERS_TOOLS:
        return True
    if program in _OWN_PROGRAMS or user_agent == CONTROL_PLANE_AGENT:
        return False
    return not user.startswith(_COMPONENT_PREFIXES)


def is_maintained(obj: Object) -> bool:
    """Return whether a controller creates the object, and replaces it if it is deleted."""
    if any(owner.get("controller") for owner in items(obj, "metadata", "ownerReferences")):
        return True
    if "endpoints.kubernetes.io/managed-by" in (obj["metadata"].get("labels") or {}):
        return True
    return (obj.get("kind"), name_of(obj)) in _IN_EVERY_NAMESPACE


def is_lost_in_cascade(obj: Object, *, is_namespace_terminating: bool) -> bool:
    """Return whether a controller deletes a user's object, because its namespace or owner is gone.

    Creating the namespace or the owner again would not bring it back, so it needs its own entry.
    """
    if not (is_namespace_terminating or obj["metadata"].get("ownerReferences")):
        return False
    return not is_maintained(obj)
