"""The record of a resource type: its names, and what the API server does with its objects.

Discovery, routes, tables, defaults, validation and storage are all derived from these records.  The
built-in ones are in ``emulator/kube/apimachinery/kinds``, a file each; a CustomResourceDefinition
becomes one for each of its versions.
"""

from __future__ import annotations

from types import MappingProxyType
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.kube.apimachinery.columns import NAME_AND_AGE
from podwire.emulator.kube.apimachinery.names import dns1123_subdomain
from podwire.emulator.kube.apimachinery.objects import namespace_of
from podwire.emulator.kube.apimachinery.status import no_such_path

if TYPE_CHECKING:
    import random
    from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
    from typing import Protocol

    from podwire.emulator.kube.apimachinery.columns import Printer
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.names import NameCheck
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.shapes import Shapes

    class Lister(Protocol):
        """Finds other stored objects, which are not to be changed."""

        def __call__(self, resource: ResourceType, namespace: str, name: str) -> Object | None: ...

        def all(self, resource: ResourceType) -> Iterable[Object]:
            """Those of a kind, of all namespaces."""

    class Alias(Protocol):
        """Relates a resource to the one in another group whose objects it serves."""

        @property
        def original(self) -> ResourceType: ...

        def stored_name(self, namespace: str, name: str) -> str:
            """Return the name that an object has, or would get, in the original resource."""

        def shown_name(self, name: str) -> str:
            """Return the alias's usual form of a name."""

        def from_storage(self, obj: Object, name: str = "") -> Object:
            """Return a stored object as the alias lists it, or under the given form of its name."""

    class User(Protocol):
        """The user of a request."""

        @property
        def name(self) -> str: ...
        @property
        def groups(self) -> Sequence[str]: ...


ALL_VERBS: Final = (
    "create", "delete", "deletecollection", "get", "list", "patch", "update", "watch",
)  # fmt: skip
CREATE_ONLY: Final = ("create",)
READ_WRITE: Final = ("get", "patch", "update")
# What a write to the status of most kinds takes from the request; a changed deletion is invalid.
STATUS_METADATA: Final = (
    "annotations", "labels", "finalizers", "ownerReferences", "generateName",
    "deletionTimestamp", "deletionGracePeriodSeconds",
)  # fmt: skip
# The category behind ``kubectl get all``.
ALL: Final = ("all",)


class Subresource(NamedTuple):
    """``pods/log``: its own kind and group-version where they differ from the parent's.

    A part that clients write is at most two functions, which leave their arguments unchanged.
    ``show(obj)`` returns the part, by default the whole object.  ``store(new, old)`` returns the
    object with that part replaced, or raises StatusError.  A part with ``show`` is a view: its
    write is an ordinary update of the object.  The others write what no ordinary update may.
    """

    name: str
    verbs: tuple[str, ...]
    kind: str = ""
    group: str = ""
    version: str = ""
    # The type of requests' bodies, if it is not the parent's.
    body: ResourceType | None = None
    show: Callable[[Object], Object] | None = None
    store: Callable[[Object, Object], Object] | None = None

    @classmethod
    def with_body(
        cls,
        name: str,
        verbs: tuple[str, ...],
        body: ResourceType,
        *,
        show: Callable[[Object], Object] | None = None,
        store: Callable[[Object, Object], Object] | None = None,
    ) -> Subresource:
        """Return a subresource of a separate kind."""
        version = body.version if body.group else ""
        return cls(name, verbs, body.kind, body.group, version, body, show, store)


# Its ``store`` depends on the kind's strategy, and is in ``lifecycle.py``.
STATUS: Final = Subresource("status", READ_WRITE)


def status_metadata_without(*keys: str) -> tuple[str, ...]:
    """Return the ``status_metadata`` of a kind that resets some members."""
    return tuple(key for key in STATUS_METADATA if key not in keys)


def proxy(kind: str) -> Subresource:
    """The subresource that passes requests on to the object itself."""
    verbs = ("create", "delete", "get", "patch", "update")
    return Subresource("proxy", verbs, f"{kind}ProxyOptions")


class Immutable(NamedTuple):
    """A field that keeps its value: its path, and how Go prints a rejected value of its type."""

    field: str
    printed: Callable[[Any], Any] = lambda value: value


def _nothing(*_: Any) -> None:
    """No change."""


def _no_errors(*_: Any) -> list[FieldError]:
    return []


def _no_advice(_: Object) -> list[str]:
    return []


def _no_paths(_: Object) -> tuple[tuple[str | int, ...], ...]:
    return ()


def _namespace_field(obj: Object) -> dict[str, Any]:
    """Upstream's default, which has this field even for a kind without namespaces."""
    return {"metadata.namespace": namespace_of(obj)}


class OtherVersion(NamedTuple):
    """A version in which the same objects are served, too."""

    version: str
    schema: str
    to_storage: Callable[[Object], Object]
    from_storage: Callable[[Object], Object]


class Strategy(NamedTuple):
    """What happens to the objects of a kind (pkg/registry/*/*/strategy.go).

    A new object goes through ``set_defaults``, ``prepare_for_create``, ``begin``, ``validate``,
    ``validate_create`` and ``admit``; a changed one through ``prepare_for_update``,
    ``set_defaults``, ``begin``, ``validate``, ``immutable``, ``validate_update`` and
    ``admit_update``.  A write to ``/status`` goes through ``prepare_status`` and
    ``validate_status`` instead, unless ``has_schema``.
    Functions that return nothing change their first argument in place.
    """

    # What is wrong with a name.
    validate_name: NameCheck = dns1123_subdomain
    # Whether a finalizer of a built-in kind may lack a domain.
    allows_any_finalizer: bool = False
    set_defaults: Callable[[Object], None] = _nothing
    # Sets the first status, where that is not {}; what the client sent as status is gone by then,
    # unless ``has_first_status``.
    prepare_for_create: Callable[[Object], None] = _nothing
    # Whether a client creates the object together with its status, as kubelets do with their Node.
    has_first_status: bool = False
    # (new, old): takes over what an update may leave out.
    prepare_for_update: Callable[[Object, Object], None] = _nothing
    # (new, old or None): completes a defaulted object; its errors are reported without any others.
    begin: Callable[[Object, Object | None], list[FieldError]] = _no_errors
    validate: Callable[[Object], list[FieldError]] = _no_errors
    # Warnings about a valid object, for its author.
    advise: Callable[[Object], list[str]] = _no_advice
    # Whether updates repeat the warnings; None means that they do if the kind has a generation.
    # It is False for kinds that programs update, where repeating them helps no user.
    advises_on_update: bool | None = None
    # What only a new object has to fulfil.
    validate_create: Callable[[Object], list[FieldError]] = _no_errors
    # (new, old)
    validate_update: Callable[[Object, Object], list[FieldError]] = _no_errors
    immutable: tuple[Immutable, ...] = ()
    # Completes or rejects (StatusError 403) a new object by looking at others, as the default
    # admission plug-ins do.
    admit: Callable[[Object, Lister, random.Random], None] = _nothing
    # (new, old, lister): rejects (StatusError 403) a valid update in the same way.
    admit_update: Callable[[Object, Object, Lister], None] = _nothing
    # (new object, user): records the requesting user in the object.
    note_user: Callable[[Object, Object], None] | None = None
    # Whether a schema defines the kind: nulls may be values, and a status has to fulfil it, too.
    has_schema: bool = False
    # Whether its checks compile or run what users wrote: schemas, patterns, expressions.
    is_programmable: bool = False
    # Whether it has a part of free form, in which nulls are values as well.
    keeps_nulls: bool = False
    # The types of such a kind (schema/shapes.py).
    types: Callable[[], Shapes] | None = None
    # The fields of an object that its schema does not have, as keys and indexes.
    unknown_fields: Callable[[Object], tuple[tuple[str | int, ...], ...]] = _no_paths
    # Whether metadata.generation counts the changes of the desired state.
    has_generation: bool = False
    # Whether it also counts changes of annotations, which the kind's controller passes on.
    counts_annotations: bool = False
    # Members of metadata that a write to ``/status`` may change.
    status_metadata: tuple[str, ...] = STATUS_METADATA
    # By subresource, "" for none: the path of a field that no manager of such a write owns.
    unowned: Mapping[str, tuple[str, ...]] = MappingProxyType({})
    # (new, old, now): completes a written status.  The spec of ``new`` is that of ``old``.
    prepare_status: Callable[[Object, Object, float], None] = _nothing
    # (new, old): validates a written status.  An error that the stored one has, too, is ignored.
    validate_status: Callable[[Object, Object], list[FieldError]] = _no_errors
    # The members that Go writes even if they are empty, as a tree.  Missing ones are added.
    zero_values: Object | None = None
    # What field selectors may name besides name and namespace; false and 0 are values, None is "".
    selectable_fields: Callable[[Object], dict[str, Any]] = _namespace_field
    # Whether a PUT may leave out which version it replaces.
    allow_unconditional_update: bool = True
    # Whether a PUT creates what is not there.
    allow_create_on_update: bool = False
    # Whether the answer to DELETE is the object and not a Status.
    return_deleted_object: bool = False
    # Whether a DELETE without a propagation policy leaves the object's dependents running.
    orphans_by_default: bool = False
    # The warning for such a DELETE.
    orphan_warning: str = ""
    # Names that cannot be deleted.
    immortal: tuple[str, ...] = ()
    # (object, requested seconds): the grace period of a deletion; None if the kind has none.
    grace_period_s: Callable[[Object, int | None], int] | None = None
    # Changes an object whose deletion has to wait.
    prepare_for_delete: Callable[[Object], None] = _nothing
    # Whether ``spec.finalizers``, emptied by the finalize subresource, hold up a deletion as well.
    has_spec_finalizers: bool = False
    # Whether new objects are taken by a namespace that is being terminated.
    outlives_namespace: bool = False
    # How long an object is kept after its last change; 0 is for ever.
    ttl_s: int = 0
    # Whether the watch cache reuses written objects instead of decoding them again.  This trades
    # memory for CPU time, which pays off for the most frequently written kinds.
    caches_writes: bool = False
    # Whether the objects are what nodes measure at the time of the request.
    is_measured: bool = False
    # (request, user): computes the status of a kind that is not stored, such as a review.
    review: Callable[[Object, User], Object] | None = None
    # Returns labels that selectors match although the object does not store them.
    implied_labels: Callable[[Object], dict[str, str]] | None = None
    # Whether a kind without a built-in type accepts strategic merge patches, which replace lists.
    accepts_strategic_patches: bool = False


class ResourceType(NamedTuple):
    """One resource of one group and version."""

    group: str
    version: str
    kind: str
    plural: str
    namespaced: bool = True
    short_names: tuple[str, ...] = ()
    categories: tuple[str, ...] = ()
    verbs: tuple[str, ...] = ALL_VERBS
    subresources: tuple[Subresource, ...] = ()
    # The type in ``shapes``, ``apps.v1.Deployment``; "" where upstream has none.
    schema: str = ""
    # The directory in etcd, if it is not ``plural``; see ``directory``.
    storage: str = ""
    printer: Printer = NAME_AND_AGE
    singular_name: str = ""
    # The apiVersion that objects get in etcd if there is no ``to_storage``; "" keeps theirs.
    storage_version: str = ""
    other_versions: tuple[OtherVersion, ...] = ()
    # None where this version is the one that is stored.
    to_storage: Callable[[Object], Object] | None = None
    from_storage: Callable[[Object], Object] | None = None
    # Has a webhook convert these objects, which ``from_storage`` needs then.
    prepare: Callable[[Iterable[Object]], Awaitable[None]] | None = None
    strategy: Strategy = Strategy()
    # The warning that responses about a deprecated resource carry.
    deprecation: str = ""
    # Why all writes are rejected; "" if they are not.
    read_only: str = ""
    alias: Alias | None = None

    @property
    def original(self) -> ResourceType:
        """The resource of which this is an alias, or else this one."""
        return self if self.alias is None else self.alias.original

    @property
    def singular(self) -> str:
        """``deployment``."""
        return self.singular_name or self.kind.lower()

    @property
    def group_version(self) -> str:
        """``apps/v1``, ``v1`` for the core group."""
        return f"{self.group}/{self.version}" if self.group else self.version

    @property
    def group_resource(self) -> str:
        """``deployments.apps``, ``pods`` in the core group."""
        return f"{self.plural}.{self.group}" if self.group else self.plural

    @property
    def directory(self) -> str:
        """The name below ``/registry/`` in etcd; a few are older than their resource's name.

        With a slash in front it is a whole key: the resource is kept where others keep it too, with
        ``storage_version`` as its apiVersion.
        """
        return self.storage or self.plural

    @property
    def stored(self) -> bool:
        """False for what is only answered: bindings, reviews and measurements."""
        is_answered = self.strategy.review is not None or self.strategy.is_measured
        return not is_answered and self.verbs != CREATE_ONLY

    def versions(self) -> tuple[ResourceType, ...]:
        """This resource in each of its versions."""
        first = self._replace(other_versions=())
        return (self, *(first._replace(**other._asdict()) for other in self.other_versions))

    def subresource(self, name: str) -> Subresource | None:
        """The subresource of that name, None if there is none."""
        for each in self.subresources:
            if each.name == name:
                return each
        return None


class Registry:
    """The served resources in discovery order; changes at run time are allowed."""

    def __init__(self, types: Iterable[ResourceType] = ()) -> None:
        """``types`` are served in all of their versions."""
        self._types: dict[tuple[str, str, str], ResourceType] = {}
        self.generation = 0
        for resource in types:
            for version in resource.versions():
                self.add(version)

    def add(self, resource: ResourceType) -> None:
        """Serve a resource; replaces one of the same group, version and plural."""
        self._types[resource.group, resource.version, resource.plural] = resource
        self.generation += 1

    def remove(self, resource: ResourceType) -> None:
        """Stop serving a resource; an unknown one is ignored."""
        self._types.pop((resource.group, resource.version, resource.plural), None)
        self.generation += 1

    def find(self, group: str, version: str, plural: str) -> ResourceType | None:
        """The resource of a path, None if it is not served."""
        return self._types.get((group, version, plural))

    def get(self, group: str, version: str, plural: str) -> ResourceType:
        """The resource of a path; StatusError 404 if it is not served."""
        found = self.find(group, version, plural)
        if found is None:
            raise no_such_path()
        return found

    def all(self) -> tuple[ResourceType, ...]:
        """Every resource, in discovery order."""
        return tuple(self._types.values())

    def groups(self) -> dict[str, list[str]]:
        """Group → its versions, in discovery order; the core group is ""."""
        out: dict[str, list[str]] = {}
        for group, version, _ in tuple(self._types):
            versions = out.setdefault(group, [])
            if version not in versions:
                versions.append(version)
        return out

    def resources(self, group: str, version: str) -> list[ResourceType]:
        """The resources of one group and version."""
        return [r for r in self.all() if r.group == group and r.version == version]
