"""One request to a resource, after routing and authentication."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.apiserver.config import MAX_BODY_BYTES
from podwire.agents.apiserver.journal.core.actors import is_users_write
from podwire.agents.apiserver.protocol.forms import ALL_KINDS, METADATA_KINDS, Form
from podwire.agents.apiserver.protocol.negotiate import accepted
from podwire.agents.apiserver.storage.selection import Selection
from podwire.emulator.kube.apimachinery.options import MAX_MANAGER_BYTES, ListOptions, WriteOptions
from podwire.emulator.kube.apimachinery.resources import CREATE_ONLY
from podwire.emulator.kube.apimachinery.status import StatusError

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.apiserver.config import UserInfo
    from podwire.agents.apiserver.protocol.request import Request
    from podwire.emulator.kube.apimachinery.options import Options
    from podwire.emulator.kube.apimachinery.resources import ResourceType, Subresource


class RequestInfo(NamedTuple):
    """The user and options of a write; admission appends the response's warnings to it."""

    user: UserInfo
    warnings: list[str]
    # None for a connection, whose options are the object that admission sees.
    options: Options | None
    subresource: str = ""
    # See ``Call.actor`` and ``Call.user_agent``.
    actor: str = ""
    program: str = ""

    @property
    def dry_run(self) -> bool:
        return self.options is not None and bool(self.options.dry_run)

    def manager(self, *, is_tracked: bool) -> str:
        """Return the field manager of the write, or "" if it has none.

        The cluster's own programs have one only in objects that are tracked already, which saves
        time and memory for the many objects that no user writes.
        """
        named = self.options.field_manager if isinstance(self.options, WriteOptions) else ""
        return named or (self.program if self.actor or is_tracked else "")


class _TableOptions(NamedTuple):
    include_object: str = ""


class Call(NamedTuple):
    """``namespace`` is "" for cluster-wide requests, ``name`` "" for collections."""

    request: Request
    user: UserInfo
    resource: ResourceType
    namespace: str
    name: str
    subresource: str

    @property
    def part(self) -> Subresource | None:
        """The subresource; None for the object itself."""
        return self.resource.subresource(self.subresource) if self.subresource else None

    @property
    def body_type(self) -> ResourceType:
        """The kind of the request's body and of the response, such as Scale."""
        return (part.body if (part := self.part) else None) or self.resource

    @property
    def body_bytes(self) -> int:
        """The size of the body; the maximum if the client does not declare it."""
        size = self.request.content_length
        return MAX_BODY_BYTES if size is None else size

    @property
    def accept(self) -> str:
        """The Accept header."""
        return self.request.headers.get("Accept", "")

    def form(
        self, now: Callable[[], float], *, is_list: bool = False, stream: bool = False
    ) -> Form:
        """Return the representation of the response; raises StatusError 400 or 406."""
        has_table = (
            self.subresource in ("", "status", "scale") and self.resource.verbs != CREATE_ONLY
        )
        wanted = accepted(
            self.accept, kinds=ALL_KINDS if has_table else METADATA_KINDS, stream=stream
        )
        if wanted.kind.startswith("Partial") and wanted.kind.endswith("List") != is_list:
            what = "a list" if is_list else "not a list"
            text = f"you requested {wanted.kind}, but the requested object is {what}"
            raise StatusError(406, "NotAcceptable", text)
        include = (
            self.request.decode(_TableOptions).include_object if wanted.kind == "Table" else ""
        )
        return Form(self.body_type, wanted, now, include)

    def keeping_name(self) -> Call:
        """Return a call whose response has the requested name, also if an alias lists another."""
        if (alias := self.resource.alias) is None:
            return self
        convert = functools.partial(alias.from_storage, name=self.name)
        return self._replace(resource=self.resource._replace(from_storage=convert))

    def selection(self, options: ListOptions) -> Selection:
        """Return the objects that the path and the selectors match; raises StatusError 400."""
        return Selection.parse(self.resource, self.namespace, self.name, options)

    def request_info(self, options: Options | None) -> RequestInfo:
        """Return what the write pipeline and admission know about this request."""
        return RequestInfo(
            self.user, self.request.warnings, options, self.subresource, self.actor, self.user_agent
        )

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
        """The client program: the User-Agent up to its version, as the name of a field manager."""
        name = self.request.headers.get("User-Agent", "").partition("/")[0]
        if not name.isprintable():
            name = "".join(filter(str.isprintable, name))
        return name.encode()[:MAX_MANAGER_BYTES].decode(errors="ignore") or "unknown"
