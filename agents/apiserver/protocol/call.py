"""One request to a resource, after routing and authentication."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.agents.apiserver.config import MAX_BODY_BYTES
from podwire.agents.apiserver.journal.core.actors import is_users_write
from podwire.agents.apiserver.storage.selection import Selection

if TYPE_CHECKING:
    from podwire.agents.apiserver.config import UserInfo
    from podwire.agents.apiserver.protocol.request import Request
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import ResourceType


class RequestInfo(NamedTuple):
    """The user and options of a write; admission appends the response's warnings to it."""

    user: UserInfo
    warnings: list[str]
    options: Object
    dry_run: bool = False
    subresource: str = ""
    # See ``Call.actor``.
    actor: str = ""


class Call(NamedTuple):
    """``namespace`` is "" for cluster-wide requests, ``name`` "" for collections."""

    request: Request
    user: UserInfo
    resource: ResourceType
    namespace: str
    name: str
    subresource: str

    @property
    def query(self) -> Any:
        """The query parameters (a multidict)."""
        return self.request.query

    @property
    def body_bytes(self) -> int:
        """The size of the body; the maximum if the client does not declare it."""
        size = self.request.content_length
        return MAX_BODY_BYTES if size is None else size

    @property
    def accept(self) -> str:
        """The Accept header."""
        return self.request.headers.get("Accept", "")

    @property
    def field_manager(self) -> str:
        """``fieldManager``, "" where the client names none."""
        return str(self.query.get("fieldManager") or "")

    def keeping_name(self) -> Call:
        """Return a call whose response has the requested name, also if an alias lists another."""
        if (alias := self.resource.alias) is None:
            return self
        convert = functools.partial(alias.from_storage, name=self.name)
        return self._replace(resource=self.resource._replace(from_storage=convert))

    def selection(self) -> Selection:
        """Return the objects that the path and the selectors match; raises StatusError 400."""
        return Selection.parse(self.resource, self.namespace, self.name, self.query)

    def request_info(self, options: str) -> RequestInfo:
        """Return the input of admission; ``options`` is the kind of the request's options."""
        dry_run = bool(self.query.get("dryRun"))
        given: dict[str, Any] = {"kind": options, "apiVersion": "meta.k8s.io/v1"}
        if dry_run:
            given["dryRun"] = ["All"]
        if self.field_manager:
            given["fieldManager"] = self.field_manager
        return RequestInfo(self.user, [], given, dry_run, self.subresource, self.actor)

    @property
    def actor(self) -> str:
        """The user under whose name the journal records a write; "" if it does not record it."""
        user_agent = self.request.headers.get("User-Agent", "")
        return self.user.name if is_users_write(self.user.name, user_agent) else ""

    @property
    def kubectl_command(self) -> str:
        """The subcommand that kubectl reports, such as "kubectl apply"; "" for other clients."""
        return self.request.headers.get("Kubectl-Command", "")

    @property
    def user_agent(self) -> str:
        """The client program: the User-Agent up to its version."""
        return self.request.headers.get("User-Agent", "").partition("/")[0] or "unknown"
