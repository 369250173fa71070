"""The changes of ``kubectl set``.  Each function modifies an object, or raises UsageError."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.objects import dig, items

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.arguments import Arguments

from fnmatch import fnmatchcase

from podwire.emulator.userland.shell.commands.kubectl.core.generators.policies import (
    parse_label_selector,
    parse_quantities,
)
from podwire.emulator.userland.shell.commands.kubectl.core.generators.rbac import subjects_of


def pod_spec(obj: Object) -> Object:
    """Return the spec of a pod, or of the pods of a workload."""
    owner = dig(obj, "spec", "jobTemplate") or obj
    spec = dig(dig(owner, "spec", "template") or owner, "spec")
    if not isinstance(spec, dict) or not spec.get("containers"):
        raise UsageError(f"the object is not a pod or does not have a pod template: {obj['kind']}")
    return spec


def containers_named(obj: Object, pattern: str) -> list[Object]:
    """Return the containers and init containers whose names match a pattern with ``*``."""
    spec = pod_spec(obj)
    containers = items(spec, "containers") + items(spec, "initContainers")
    if chosen := [each for each in containers if fnmatchcase(each.get("name", ""), pattern)]:
        return chosen
    raise UsageError(f'unable to find container named "{pattern}"')


def set_images(obj: Object, images: Mapping[str, str]) -> None:
    """Set the images by container name."""
    for name, image in images.items():
        for container in containers_named(obj, name):
            container["image"] = image


def set_variables(
    obj: Object, args: Arguments, variables: Sequence[Object], removed: Sequence[str]
) -> None:
    """Replace, append and remove environment variables."""
    for container in containers_named(obj, args.text("containers", "*")):
        by_name = {each["name"]: each for each in items(container, "env")}
        for variable in variables:
            name = variable["name"]
            if by_name.get(name, variable) != variable and not args.on("overwrite", default=True):
                value = by_name[name].get("value", "")
                raise UsageError(
                    f"'{name}' already has a value ({value}), and --overwrite is false"
                )
            by_name[name] = variable
        container["env"] = [each for name, each in by_name.items() if name not in removed]
        if not container["env"]:
            del container["env"]


def variables_from(source: Object, keys: Sequence[str]) -> list[Object]:
    """Return a variable for each of these keys of a ConfigMap or a Secret (default: all)."""
    field = {"ConfigMap": "configMapKeyRef", "Secret": "secretKeyRef"}.get(source["kind"])
    if field is None:
        raise UsageError("unsupported resource specified in --from")
    return [
        {
            "name": re.sub(r"\W", "_", key).upper(),
            "valueFrom": {field: {"name": source["metadata"]["name"], "key": key}},
        }
        for key in source.get("data") or ()
        if key in keys or not keys
    ]


def list_variables(obj: Object, args: Arguments) -> str:
    """Return the text of ``set env --list``."""
    lines = []
    for container in containers_named(obj, args.text("containers", "*")):
        lines.append(f"# {obj['kind']} {obj['metadata']['name']}, container {container['name']}")
        for variable in items(container, "env"):
            if source := variable.get("valueFrom"):
                lines.append(f"# {variable['name']} from {_describe_source(source)}")
            else:
                lines.append(f"{variable['name']}={variable.get('value', '')}")
    return "".join(f"{line}\n" for line in lines)


def _describe_source(source: Object) -> str:
    for field, noun in (("configMapKeyRef", "configmap"), ("secretKeyRef", "secret")):
        if reference := source.get(field):
            return f"{noun} {reference.get('name')}, key {reference.get('key')}"
    if path := dig(source, "fieldRef", "fieldPath"):
        return f"field path {path}"
    if resource := dig(source, "resourceFieldRef", "resource"):
        return f"resource field {resource}"
    return "invalid valueFrom"


def set_resources(obj: Object, args: Arguments) -> None:
    """Add ``--limits`` and ``--requests`` to those of the containers."""
    for container in containers_named(obj, args.text("containers", "*")):
        resources = container["resources"] = container.get("resources") or {}
        for field in ("limits", "requests"):
            if amounts := parse_quantities(args.all(field)):
                resources[field] = (resources.get(field) or {}) | amounts


def set_selector(obj: Object, text: str) -> None:
    """Replace the selector of a Service."""
    if obj["kind"] != "Service":
        raise UsageError("setting a selector is only supported for Services")
    selector = parse_label_selector(text)
    if "matchLabels" not in selector or "matchExpressions" in selector:
        raise UsageError(f'a Service selects only by KEY=VALUE, not by "{text}"')
    obj.setdefault("spec", {})["selector"] = selector["matchLabels"]


def set_service_account(obj: Object, name: str) -> None:
    """Set the ServiceAccount of the pods."""
    pod_spec(obj)["serviceAccountName"] = name


def add_subjects(obj: Object, args: Arguments) -> None:
    """Add users, groups and ServiceAccounts to a binding."""
    if obj["kind"] not in ("RoleBinding", "ClusterRoleBinding"):
        raise UsageError("setting subjects is only supported for RoleBinding/ClusterRoleBinding")
    subjects = items(obj, "subjects")
    obj["subjects"] = subjects + [each for each in subjects_of(args) if each not in subjects]
