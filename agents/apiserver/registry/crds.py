"""CustomResourceDefinitions: stored definitions become served resources."""

from __future__ import annotations

import contextlib
import functools
import zlib
from operator import is_
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.apiserver.config import GZIP
from podwire.agents.apiserver.definitions import common_fields, metadata_types, shapes
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.cel.strategy import with_rules
from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, Printer, age_of
from podwire.emulator.kube.apimachinery.objects import (
    copy_json,
    dig,
    dump_json,
    items,
    name_of,
    sub,
)
from podwire.emulator.kube.apimachinery.resources import (
    STATUS,
    Registry,
    ResourceType,
    Strategy,
)
from podwire.emulator.kube.apimachinery.scale import ScalePaths
from podwire.emulator.kube.apimachinery.schema.rules import has_rules
from podwire.emulator.kube.apimachinery.schema.shapes import schema_shapes
from podwire.emulator.kube.apimachinery.schema.structural import (
    fill_in,
    prune,
    unknown_fields,
    validate,
)
from podwire.emulator.kube.apimachinery.status import StatusError
from podwire.emulator.kube.apimachinery.times import age, rfc3339

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from podwire.agents.apiserver.config import StorageRoot
    from podwire.agents.apiserver.registry.conversion import Converter
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object


def _advise(obj: Object) -> list[str]:
    """Return a warning for each finalizer without a domain, which two programs might both use."""
    text = (
        "prefer a domain-qualified finalizer name including a path (/) to avoid accidental "
        "conflicts with other finalizer writers"
    )
    return [
        f'metadata.finalizers: "{name}": {text}'
        for name in obj["metadata"].get("finalizers") or ()
        if "/" not in name and name not in ("orphan", "foregroundDeletion")
    ]


_STRATEGY: Final = Strategy(
    advise=_advise,
    has_generation=True,
    status_metadata=(),
    selectable_fields=lambda _: {},
    allow_unconditional_update=False,
)
_READ_VERBS: Final = ("get", "list", "watch")
# Keeps a definition that is being deleted until the last of its objects is gone.
CLEANUP: Final = "customresourcecleanup.apiextensions.k8s.io"


def _column_value(obj: Object, path: str) -> Any:
    """Return the first value that a column's JSONPath selects, or None."""
    from podwire.emulator.kube.apimachinery import jsonpath  # keeps it out of the start

    try:
        return next(iter(jsonpath.values(path, obj)), None)
    except UsageError:
        return None


def _printer(columns: list[Object]) -> Printer:
    if not columns:
        columns = [{"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"}]
    shown = [NAME]
    for column in columns:
        if column.get("name") == "Age" and column.get("type") == "date":
            shown.append(AGE._replace(type="date"))
            continue
        shown.append(
            Column(
                str(column.get("name", "")),
                str(column.get("description") or "Custom resource definition column."),
                str(column.get("type", "string")),
                int(column.get("priority") or 0),
                str(column.get("format") or ""),
            )
        )

    def row(obj: Object, now: float) -> list[Any]:
        cells: list[Any] = [name_of(obj)]
        for column in columns:
            path = str(column.get("jsonPath") or "")
            if path == ".metadata.creationTimestamp":
                cells.append(age_of(obj, now))
                continue
            value = _column_value(obj, path)
            if column.get("type") == "date" and value is not None:
                value = age(value, now)
            elif isinstance(value, dict | list):
                value = dump_json(value).decode()
            cells.append(value)
        return cells

    return Printer(tuple(shown), row)


def _strategy(schema: Object | None) -> Strategy:
    """Return the strategy that prunes, defaults and validates objects by a schema."""
    if not schema:
        return _STRATEGY

    strategy = _STRATEGY._replace(
        set_defaults=lambda obj: fill_in(obj, schema),
        prepare_for_create=lambda obj: prune(obj, schema),
        prepare_for_update=lambda new, old: prune(new, schema, old),
        validate=lambda obj: validate(obj, schema),
        has_schema=True,
        is_programmable=True,
        types=functools.cache(lambda: schema_shapes(schema, shapes())),
        unknown_fields=lambda obj: tuple(unknown_fields(obj, schema)),
    )
    return with_rules(strategy, schema) if has_rules(schema) else strategy


def _with_check(strategy: Strategy, check: Callable[[Object], list[FieldError]]) -> Strategy:
    return strategy._replace(validate=lambda obj: strategy.validate(obj) + check(obj))


def _field_reader(paths: list[str], schema: Object) -> Callable[[Object], dict[str, Any]]:
    """Return the function that reads the ``selectableFields`` of a stored object."""
    fields = {path.removeprefix("."): path.split(".")[1:] for path in paths}
    # A stored object may be older than the schema's defaults.
    defaults = {
        field: dig(schema, *(step for key in keys for step in ("properties", key)), "default")
        for field, keys in fields.items()
    }

    def value(obj: Object, field: str) -> Any:
        *parents, key = fields[field]
        parent = dig(obj, *parents)
        return parent.get(key, defaults[field]) if isinstance(parent, dict) else None

    return lambda obj: {field: value(obj, field) for field in fields}


def _root_strategy(root: StorageRoot, kind: str) -> Strategy:
    """Return the strategy for the objects of another program, which validates them itself."""
    if (alias := root.aliases.get(kind)) is None:
        return _STRATEGY
    # kubectl resolves a type without a group to the original, so that needs the alias's features.
    return _STRATEGY._replace(
        selectable_fields=alias.selectable_fields,
        implied_labels=alias.implied_labels,
        accepts_strategic_patches=True,
    )


def resources_of(
    definition: Object,
    roots: Mapping[str, StorageRoot] | None = None,
    converter: Converter | None = None,
) -> list[ResourceType]:
    """The resources a definition serves, its storage version first.

    ``roots`` says by group whose objects are not below ``/registry/``.  Without a ``converter``
    versions differ in their names only.
    """
    spec = definition.get("spec") or {}
    names = spec.get("names") or {}
    plural, group = str(names.get("plural", "")), str(spec.get("group", ""))
    kind = str(names.get("kind", ""))
    root = (roots or {}).get(group)
    versions = [v for v in spec.get("versions") or [] if v.get("served")]
    out = []
    for version in sorted(versions, key=lambda v: not v.get("storage")):
        subresources = []
        name = str(version.get("name", ""))
        hooks = converter.hooks(definition, name) if converter is not None else None
        prepare, read = hooks or (None, None)
        schema = dig(version, "schema", "openAPIV3Schema")
        if root is None and schema and b'"default":' in dump_json(schema):
            read = _with_defaults(schema, f"{group}/{name}", read)
        extra = version.get("subresources") or {}
        strategy = _strategy(schema) if root is None else _root_strategy(root, kind)
        paths = [str(each.get("jsonPath")) for each in items(version, "selectableFields")]
        # Selectors read stored objects, so they cannot name fields that a webhook computes.
        if paths and (prepare is None or version.get("storage")):
            strategy = strategy._replace(selectable_fields=_field_reader(paths, schema or {}))
        if extra.get("scale") is not None:
            scale = ScalePaths.of_definition(extra["scale"])
            subresources.append(scale.subresource())
            strategy = _with_check(strategy, scale.validate)
        if extra.get("status") is not None:
            subresources.append(STATUS)
        out.append(
            ResourceType(
                group,
                name,
                kind,
                plural,
                namespaced=spec.get("scope") == "Namespaced",
                short_names=tuple(names.get("shortNames") or ()),
                categories=tuple(names.get("categories") or ()),
                subresources=tuple(subresources),
                storage=f"{plural}.{group}" if root is None else root.root + plural,
                storage_version="" if root is None else root.api_version,
                printer=_printer(items(version, "additionalPrinterColumns")),
                singular_name=str(names.get("singular") or ""),
                from_storage=read,
                prepare=prepare,
                strategy=strategy,
            )
        )
    for view in root.views if root else ():
        if view.plural == plural:
            return [
                each._replace(storage=view.prefix, verbs=_READ_VERBS, read_only=view.advice)
                for each in out
            ]
    return out


def owned_resources(definition: Object, roots: Mapping[str, StorageRoot]) -> list[ResourceType]:
    """Return the resource, if any, whose objects are deleted together with a definition."""
    # All versions share one directory.
    return [each for each in resources_of(definition, roots)[:1] if not each.read_only]


def _with_defaults(
    schema: Object, group_version: str, read: Callable[[Object], Object] | None
) -> Callable[[Object], Object]:
    """Return a reader that fills in defaults, as a stored object may be older than the schema."""

    def seen(obj: Object) -> Object:
        out: Object = copy_json(obj if read is None else read(obj))
        out["apiVersion"] = group_version
        # An object for which newer defaults have no room can still be read, and made smaller.
        with contextlib.suppress(StatusError):
            fill_in(out, schema)
        return out

    return seen


def terminating(definition: Object, now: float) -> Object:
    """The definition with a finalizer that delays its deletion until all its objects are gone."""
    out: Object = copy_json(definition)
    meta = out["metadata"]
    at = rfc3339(now)
    meta.setdefault("deletionTimestamp", at)
    meta.setdefault("deletionGracePeriodSeconds", 0)
    meta["finalizers"] = list(dict.fromkeys((*(meta.get("finalizers") or ()), CLEANUP)))
    kept = [c for c in items(out, "status", "conditions") if c.get("type") != "Terminating"]
    condition = {
        "type": "Terminating",
        "status": "True",
        "lastTransitionTime": at,
        "reason": "InstanceDeletionPending",
        "message": "CustomResourceDefinition marked for deletion; CustomResource deletion will "
        "begin soon",
    }
    sub(out, "status")["conditions"] = [*kept, condition]
    return out


def released(definition: Object) -> Object:
    """Return a copy of the definition without the finalizer ``CLEANUP``."""
    out: Object = copy_json(definition)
    meta = out["metadata"]
    meta["finalizers"] = [f for f in meta.get("finalizers") or () if f != CLEANUP]
    return out


class _Version(NamedTuple):
    """A served version of a definition."""

    resource: ResourceType
    schema: Object


class _Document:
    """The compressed OpenAPI v3 document of a group and version, made when it is first read."""

    def __init__(self, versions: list[_Version]) -> None:
        self._versions = versions

    def is_of(self, versions: list[_Version]) -> bool:
        return len(versions) == len(self._versions) and all(
            map(is_, versions, self._versions, strict=False)
        )

    @functools.cached_property
    def data(self) -> bytes:
        return _document(self._versions)


class Definitions:
    """Keeps the registry in step with the stored definitions.

    Of a change, only the schemas of the changed definition are looked at.
    """

    def __init__(
        self,
        registry: Registry,
        roots: Mapping[str, StorageRoot] | None = None,
        built_in: Iterable[Object] = (),
        defaults: Iterable[Mapping[str, Any]] = (),
    ) -> None:
        """The ``built_in`` definitions are always served, instead of stored ones of their names.

        The ``defaults`` are served until a stored definition replaces them.
        """
        self._registry = registry
        self._built_in = {name_of(each): each for each in built_in}
        self._defaults = {each["metadata"]["name"]: dict(each) for each in defaults}
        self.roots = roots or {}
        # Asks the webhooks of definitions that have one.
        self.converter: Converter | None = None
        # Returns the resource that serves the same objects in another group, if any.
        self.alias_for: Callable[[ResourceType], ResourceType | None] = lambda resource: None
        self._served: dict[tuple[str, str, str], ResourceType] = {}
        self._known: dict[str, tuple[Object, list[_Version]]] = {}
        self._documents: dict[tuple[str, str], _Document] = {}

    def _versions(self, definition: Object) -> list[_Version]:
        known = self._known.get(name_of(definition))
        if known is not None and known[0] is definition:
            return known[1]
        by_name = {v.get("name"): v for v in items(definition, "spec", "versions")}
        versions = [
            _Version(resource, dig(by_name[resource.version], "schema", "openAPIV3Schema") or {})
            for resource in resources_of(definition, self.roots, self.converter)
        ]
        if versions and (alias := self.alias_for(versions[0].resource)):
            versions.append(_Version(alias, versions[0].schema))
        return versions

    def sync(self, definitions: Iterable[Object]) -> None:
        """Serve exactly the resources of these definitions, which must not be changed in place."""
        by_name = {name_of(each): each for each in definitions} | self._built_in
        for name, default in self._defaults.items():
            by_name[name] = _replacement(default, by_name.get(name, default))
        self._known = {name: (each, self._versions(each)) for name, each in by_name.items()}
        wanted: dict[tuple[str, str, str], ResourceType] = {}
        groups: dict[tuple[str, str], list[_Version]] = {}
        for _, versions in self._known.values():
            for version in versions:
                resource = version.resource
                key = (resource.group, resource.version, resource.plural)
                if key not in self._served and self._registry.find(*key) is not None:
                    # Built-in kinds have precedence, as in the real server.
                    continue
                if resource.alias is not None and resource.group_resource in by_name:
                    # A user's definition has precedence, because it may have objects.
                    continue
                wanted[key] = resource
                groups.setdefault(key[:2], []).append(version)
        for key, resource in self._served.items():
            if key not in wanted:
                self._registry.remove(resource)
        for resource in wanted.values():
            self._registry.add(resource)
        self._served = wanted
        old = self._documents
        self._documents = {
            key: old[key] if key in old and old[key].is_of(found) else _Document(found)
            for key, found in groups.items()
        }

    def document(self, group: str, version: str) -> bytes | None:
        """The compressed OpenAPI v3 document of a group and version made of definitions."""
        found = self._documents.get((group, version))
        return None if found is None else found.data

    def documents(self) -> tuple[bytes, ...]:
        """Return the documents for OpenAPI v2, without the groups of built-in and default ones.

        Including those would make OpenAPI v2 slower in every cluster.
        """
        skipped = {each["spec"]["group"] for each in (self._built_in | self._defaults).values()}
        skipped -= self.roots.keys()  # These groups also have stored definitions.
        return tuple(each.data for key, each in self._documents.items() if key[0] not in skipped)


def _replacement(default: Object, stored: Object) -> Object:
    """Return the stored definition, with the default's first version: its controller reads that."""
    needed, versions = default["spec"]["versions"][0], items(stored, "spec", "versions")
    served = [each for each in versions if each.get("served")]
    if any(each.get("name") == needed["name"] for each in served):
        return stored
    return stored | {"spec": stored["spec"] | {"versions": [*served, needed | {"storage": False}]}}


def _document(resources: list[_Version]) -> bytes:
    paths: Object = {}
    schemas: Object = dict(metadata_types())
    for resource, schema in resources:
        kind = {"group": resource.group, "version": resource.version, "kind": resource.kind}
        name = ".".join((*reversed(resource.group.split(".")), resource.version, resource.kind))
        shown = copy_json(schema) or {"type": "object"}
        shown["x-kubernetes-group-version-kind"] = [kind]
        shown["properties"] = shown.get("properties", {}) | common_fields()
        schemas[name] = shown
        scope = "/namespaces/{namespace}" if resource.namespaced else ""
        base = f"/apis/{resource.group}/{resource.version}{scope}/{resource.plural}"
        operation = {
            "parameters": [
                {"name": n, "in": "query", "schema": {"type": "string"}}
                for n in ("dryRun", "fieldManager", "fieldValidation")
            ],
            "responses": {"200": {"description": "OK"}},
            "x-kubernetes-group-version-kind": kind,
        }
        paths[base] = {"post": {**operation, "x-kubernetes-action": "post"}}
        content: Object = {
            t: {} for t in ("application/json-patch+json", "application/merge-patch+json")
        }
        paths[base + "/{name}"] = {
            "put": {**operation, "x-kubernetes-action": "put"},
            "patch": {
                **operation,
                "x-kubernetes-action": "patch",
                "requestBody": {"content": content},
            },
        }
    document = {
        "openapi": "3.0.0",
        "info": {"title": "Kubernetes CRD", "version": "v1"},
        "paths": paths,
        "components": {"schemas": schemas},
    }
    return zlib.compress(dump_json(document), 6, wbits=GZIP)
