"""Explains a denied request, with the commands that would allow it."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.rbac.core.impersonation import account_of

if TYPE_CHECKING:
    from podwire.agents.apiserver.rbac.core.attributes import Attributes

# The users of the cluster's own programs: nodes, the control plane, and the add-ons' accounts.
_COMPONENTS: Final = (
    "system:node:",
    "system:kube-",
    "system:serviceaccount:kube-system:",
    "system:serviceaccount:ingress-nginx:",
    "system:serviceaccount:metallb-system:",
)


def is_component(user: str) -> bool:
    """Return whether a user is one that Podwire's own programs have."""
    return user.startswith(_COMPONENTS) and not user.endswith(":default")


def granting_commands(user: str, attributes: Attributes) -> tuple[str, str]:
    """Return the kubectl commands that create a role for a request, and bind it to the user."""
    account = account_of(user)
    subject = f"--serviceaccount={':'.join(account)}" if account else f"--user={user}"
    target = attributes.resource + (f".{attributes.group}" if attributes.group else "")
    target += f"/{attributes.subresource}" if attributes.subresource else ""
    rule = f"--non-resource-url={attributes.path}" if attributes.path else f"--resource={target}"
    words = (
        *(account or (user,)),
        attributes.verb,
        attributes.path or target,
    )
    name = ":".join(each.strip("/-").replace("/", "-").replace("%", "-") for each in words)
    kind = "role" if attributes.namespace else "clusterrole"
    create = ["kubectl", "create"]
    place = [f"--namespace={attributes.namespace}"] if attributes.namespace else []
    return (
        shlex.join([*create, kind, name, f"--verb={attributes.verb}", rule, *place]),
        shlex.join([*create, f"{kind}binding", name, f"--{kind}={name}", subject, *place]),
    )
