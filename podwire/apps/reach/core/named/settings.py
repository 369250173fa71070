"""Finds the addresses that a container gets in its arguments, variables and mounted files."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.apps.reach.core.named.addresses import (
    addresses_in,
    bare_host,
    belongs_to,
    paired,
    switched_off,
)
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from podwire.apps.reach.core.named.addresses import Address
    from podwire.apps.reach.inputs.model import Inputs
    from podwire.emulator.kube.apimachinery.objects import Object

# The characters that expansion adds to a value; variables that double each other grow quickly.
MAX_EXPANSION: Final = 1 << 14

# ``$$`` is an escaped dollar sign.  Kubernetes expands ``$(NAME)``, and a shell the other forms.
_REFERENCE: Final = re.compile(r"\$\$|\$\(([\w.-]{1,253})\)")
_SHELL_REFERENCE: Final = re.compile(r"\$\{(\w{1,253})\}|\$(\w{1,253})")
_OPTION: Final = re.compile(r"--?[\w.-]{1,80}")
_DOCUMENTS: Final = (".md", ".html", ".htm", ".rst", ".css", ".example", ".sample", ".rules")
_SCRIPTS: Final = (".sh", ".bash", ".py", ".js", ".rb", ".lua", ".sql", ".tpl", ".tmpl")
# All words of one entry mark a dashboard or a file of alerting or recording rules.
_NOT_CONFIGURATION: Final = (('"panels"',), ("groups", "rules", "expr:"), ('"groups"', '"expr"'))
# These mark the targets that Prometheus hands to an exporter, and templates for other pods.
_FOR_OTHERS: Final = ("__param_target", "containers:", '"containers"')


class ConfigMap(NamedTuple):
    """The text keys of a ConfigMap, and its ``FILE:LINE``."""

    data: Mapping[str, str]
    origin: str


def config_maps_of(inputs: Inputs) -> dict[str, dict[str, ConfigMap]]:
    """Return the ConfigMaps of an input, by namespace and name."""
    config_maps: dict[str, dict[str, ConfigMap]] = {}
    for document in inputs.references:
        obj = document.object
        if obj["kind"] == "ConfigMap" and isinstance(obj.get("data"), dict):
            data = {str(key): text for key, text in obj["data"].items() if isinstance(text, str)}
            neighbors = config_maps.setdefault(namespace_of(obj), {})
            neighbors[name_of(obj)] = ConfigMap(data, document.origin)
    return config_maps


class Mention(NamedTuple):
    """An address that a container gets."""

    address: Address
    # Such as "variable DB_URL".
    setting: str
    # Such as "key url of ConfigMap app (app.yaml:7)", if the text comes from there.
    key: str = ""
    # Whether the container gets the key in a file or with ``envFrom``, and so may ignore it.
    is_wholesale: bool = False


class _Variable(NamedTuple):
    value: str
    key: str = ""
    is_wholesale: bool = False


class Settings:
    """Reads the containers of one namespace; each file is searched only once."""

    def __init__(self, namespace: str, config_maps: Mapping[str, ConfigMap]) -> None:
        self._namespace = namespace
        self._config_maps = config_maps
        self._in_files: dict[tuple[str, str], list[Address]] = {}

    def mentions(self, container: Object, pod_spec: Object) -> Iterator[Mention]:
        """Yield the addresses that a container of a pod gets."""
        variables = self._variables(container)
        words = []
        for word in (*items(container, "command"), *items(container, "args")):
            words.append(_expanded(_expanded(word, variables), variables, _SHELL_REFERENCE))
        yield from _in_variables(variables)
        yield from _in_arguments(words)
        command = " ".join(words)
        for mount in items(container, "volumeMounts"):
            for name, files in self._mounted(mount, pod_spec):
                yield from self._in_mount(name, files, command)

    def values(self, container: Object, pod_spec: Object) -> Iterator[str]:
        """Yield a container's arguments, the values of its variables, and its mounted files."""
        yield from (*items(container, "command"), *items(container, "args"))
        yield from (variable.value for variable in self._variables(container).values())
        for mount in items(container, "volumeMounts"):
            for name, files in self._mounted(mount, pod_spec):
                yield from (self._data(name)[key] for key in files)

    def _data(self, name: str) -> Mapping[str, str]:
        return self._config_maps[name].data if name in self._config_maps else {}

    def _describe(self, name: str, key: str) -> str:
        return f"key {key} of ConfigMap {name} ({self._config_maps[name].origin})"

    def _variables(self, container: Object) -> dict[str, _Variable]:
        """Return the variables whose values are known; a later definition replaces an earlier."""
        variables = {}
        for source in items(container, "envFrom"):
            name = dig(source, "configMapRef", "name")
            for key, value in self._data(name).items():
                variable = _Variable(value, self._describe(name, key), is_wholesale=True)
                variables[source.get("prefix", "") + key] = variable
        for entry in items(container, "env"):
            name = dig(entry, "valueFrom", "configMapKeyRef", "name")
            key = dig(entry, "valueFrom", "configMapKeyRef", "key")
            variable_name = entry.get("name", "")
            if key in self._data(name):
                value = self._data(name)[key]
                variables[variable_name] = _Variable(value, self._describe(name, key))
            elif dig(entry, "valueFrom", "fieldRef", "fieldPath") == "metadata.namespace":
                variables[variable_name] = _Variable(self._namespace)
            elif entry.get("valueFrom"):
                variables.pop(variable_name, None)
            else:
                variables[variable_name] = _Variable(_expanded(entry.get("value", ""), variables))
        return variables

    def _mounted(self, mount: Object, pod_spec: Object) -> Iterator[tuple[str, dict[str, str]]]:
        """Yield each ConfigMap of a mount, with the path in the container of each mounted key."""
        sub_path = mount.get("subPath", "")
        for source in _config_map_sources(mount.get("name"), pod_spec):
            name = source.get("name", "")
            data = self._data(name)
            entries = items(source, "items") or [{"key": key, "path": key} for key in data]
            files = {}
            for entry in entries:
                path = entry.get("path", "")
                is_mounted = not sub_path or f"{path}/".startswith(f"{sub_path.rstrip('/')}/")
                if is_mounted and entry.get("key") in data:
                    rest = path.removeprefix(sub_path).lstrip("/")
                    files[entry["key"]] = f"{mount.get('mountPath', '').rstrip('/')}/{rest}"
            yield name, {key: path.rstrip("/") for key, path in files.items()}

    def _in_mount(self, name: str, files: Mapping[str, str], command: str) -> Iterator[Mention]:
        """Yield the addresses in mounted files; a command that names some may ignore the others."""
        named = {key for key, path in files.items() if path in command}
        for key in files:
            if (name, key) not in self._in_files:
                self._in_files[name, key] = _in_file(key, self._data(name)[key])
            may_be_unused = key not in named and bool(named or key.endswith(_SCRIPTS))
            for address in self._in_files[name, key]:
                found = address._replace(is_doubtful=address.is_doubtful or may_be_unused)
                yield Mention(found, "a mounted file", self._describe(name, key), is_wholesale=True)


def _config_map_sources(volume_name: str | None, pod_spec: Object) -> Iterator[Object]:
    for volume in items(pod_spec, "volumes"):
        if volume.get("name") == volume_name:
            for source in (volume, *items(volume, "projected", "sources")):
                if source.get("configMap"):
                    yield source["configMap"]


def _expanded(
    text: str, variables: Mapping[str, _Variable], reference: re.Pattern[str] = _REFERENCE
) -> str:
    """Replace the references to known variables; others stay as they are."""
    remaining = MAX_EXPANSION

    def value_of(match: re.Match[str]) -> str:
        nonlocal remaining
        variable = variables.get(match[match.lastindex]) if match.lastindex else None
        if variable is None or len(variable.value) > remaining:
            return match[0]
        remaining -= len(variable.value)
        return variable.value

    return reference.sub(value_of, text)


def _in_variables(variables: Mapping[str, _Variable]) -> Iterator[Mention]:
    values = [(name, variable.value) for name, variable in variables.items()]
    for name, address in _in_named_values(values):
        variable = variables[name]
        yield Mention(address, f"variable {name}", variable.key, variable.is_wholesale)


def _in_arguments(words: list[str]) -> Iterator[Mention]:
    """Yield the addresses in a command line, each with its option if it has one."""
    values = []
    option = ""
    for word in words:
        name, equals, value = word.partition("=")
        if not _OPTION.fullmatch(name):
            values.append((option, word))
            option = ""
        elif equals:
            values.append((name, value))
            option = ""
        else:
            option = name
    for name, address in _in_named_values(values):
        yield Mention(address, f"argument {name}" if name.startswith("--") else "its command")


def _in_named_values(values: list[tuple[str, str]]) -> Iterator[tuple[str, Address]]:
    """Yield the addresses in variables or options, each with the name of the one that has it."""
    found = list(paired(values))
    with_port = {name for name, _ in found}
    for name, value in values:
        if name not in with_port:
            found += [(name, address) for address in addresses_in(value, name)]
            if name and (host := bare_host(value, name)):
                found.append((name, host))
    off = switched_off(values)
    for name, address in found:
        yield name, address._replace(is_doubtful=address.is_doubtful or belongs_to(name, off))


def _in_file(key: str, text: str) -> list[Address]:
    """Return the addresses in a file, unless it is a document, a dashboard or a rule file."""
    if key.lower().endswith(_DOCUMENTS):
        return []
    if any(all(word in text for word in words) for words in _NOT_CONFIGURATION):
        return []
    is_for_others = any(word in text for word in _FOR_OTHERS)
    addresses = []
    for address in addresses_in(text):
        # Here, ``http://api`` may name an upstream of nginx, or have its port in another setting.
        is_evident = address.is_evident and not address.has_default_port
        is_doubtful = address.is_doubtful or is_for_others
        addresses.append(address._replace(is_evident=is_evident, is_doubtful=is_doubtful))
    return addresses
