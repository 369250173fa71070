"""The authorization attributes of a request: a verb on a resource or on a path."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery.status import StatusError, forbidden

if TYPE_CHECKING:
    from podwire.agents.apiserver.config import UserInfo
    from podwire.emulator.kube.apimachinery.routes import Route

# In messages, so that no browser takes a name for a tag.
_ESCAPES: Final = str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;"})


class Attributes(NamedTuple):
    """What a request does; one for a non-resource URL has only ``verb`` and ``path``."""

    verb: str
    group: str = ""
    resource: str = ""
    subresource: str = ""
    name: str = ""
    namespace: str = ""
    path: str = ""
    # The field selector of a list or watch.
    fields: str = ""

    @property
    def full_resource(self) -> str:
        """``pods/log``, as rules name it."""
        return f"{self.resource}/{self.subresource}" if self.subresource else self.resource

    @property
    def what(self) -> str:
        """The end of "User x cannot …"."""
        if self.path:
            return f'{self.verb} path "{self.path}"'
        where = f'in the namespace "{self.namespace}"' if self.namespace else "at the cluster scope"
        return f'{self.verb} resource "{self.full_resource}" in API group "{self.group}" {where}'


def attributes_of(method: str, path: str, route: Route | None) -> Attributes:
    """The attributes of an HTTP request."""
    if route is None:
        return Attributes(method.lower(), path=path)
    verb, name, namespace, fields = route.verb, route.name, route.namespace, route.field_selector
    if route.resource == "namespaces":  # a namespace is inside itself
        namespace = namespace or name
    if verb in ("list", "watch"):
        name = name or selected(fields, "metadata.name")
    subresource = "" if verb == "proxy" else route.subresource
    return Attributes(verb, route.group, route.resource, subresource, name, namespace, "", fields)


def selected(selector: str, field: str) -> str:
    """The value that a field selector requires of a field, "" if it allows several."""
    for term in selector.split(","):
        key, equals, value = term.partition("=")
        if equals and key.strip() == field:
            return value.removeprefix("=").strip()
    return ""


def forbidden_error(user: UserInfo, attributes: Attributes, reason: str = "") -> StatusError:
    """403 with upstream's words (responsewriters/errors.go)."""
    text = f'User "{user.name}" cannot {attributes.what}'.translate(_ESCAPES)
    if reason:
        text += f": {reason}"
    if attributes.path:
        return StatusError(403, "Forbidden", f"forbidden: {text}", {})
    return forbidden(attributes.resource, attributes.group, attributes.name, text)
