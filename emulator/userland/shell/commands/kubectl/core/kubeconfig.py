"""Selects kubectl's cluster from the machine's kubeconfigs or a pod's service account."""

from __future__ import annotations

import base64
import posixpath
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.yamltext import load_yaml
from podwire.emulator.base.tls.support import SCHEME
from podwire.emulator.kube.changes.protocol import RUN_SEPARATOR, RUN_VARIABLE
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.net.addr import join_host_port

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    Read = Callable[[str], bytes]

_ACCOUNT: Final = "/var/run/secrets/kubernetes.io/serviceaccount"
_LISTS: Final = {"clusters": "cluster", "contexts": "context", "users": "user"}
FILE_FIELDS: Final = ("certificate-authority", "client-certificate", "client-key")


def paths(env: Mapping[str, str], cwd: str, given: str) -> tuple[list[str], bool]:
    """The files to read, and whether they must exist."""
    if given:
        return [posixpath.join(cwd, given)], True
    named = [each for each in env.get("KUBECONFIG", "").split(":") if each]
    if named:
        return [posixpath.join(cwd, each) for each in named], False
    return [posixpath.join(env.get("HOME") or "/", ".kube/config")], False


def read(texts: Mapping[str, str], read_file: Read | None) -> dict[str, Any]:
    """Merge kubeconfigs into one document; of entries with the same name, the first applies.

    ``texts`` are the files by path.  With ``read_file``, the files that they name are embedded.
    Raises UsageError.
    """
    merged: dict[str, Any] = {name: [] for name in _LISTS}
    for path, text in texts.items():
        try:
            documents = load_yaml(text, repeated_keys=True)
        except UsageError as error:
            raise UsageError(f'error loading config file "{path}": {error}') from None
        document = documents[0] if documents else None
        if document is None:
            continue
        if not isinstance(document, dict):
            raise UsageError(f'error loading config file "{path}": it is not a kubeconfig')
        for name, inner in _LISTS.items():
            for entry in document.get(name) or ():
                if isinstance(entry, dict) and isinstance(entry.get(inner), dict):
                    if read_file is not None:
                        embed(entry[inner], posixpath.dirname(path), read_file)
                    merged[name].append(entry)
        merged.setdefault("current-context", document.get("current-context") or "")
        merged["current-context"] = merged["current-context"] or document.get("current-context")
    return merged


def embed(section: dict[str, Any], directory: str, read_file: Read) -> None:
    """Put the content of the machine's files in the place of their names."""
    for field in FILE_FIELDS:
        if name := section.pop(field, None):
            data = _content(posixpath.join(directory, str(name)), read_file)
            section.setdefault(f"{field}-data", base64.b64encode(data).decode())
    if name := section.pop("tokenFile", None):
        section["token"] = (
            _content(posixpath.join(directory, str(name)), read_file).decode().strip()
        )


def _content(path: str, read_file: Read) -> bytes:
    try:
        return read_file(path)
    except OSError:
        raise UsageError(f"unable to read {path}: no such file or directory") from None


def choose(document: Mapping[str, Any], context: str, where: str) -> KubeConfig:
    """The access that a kubeconfig's context gives; raises UsageError."""
    config = KubeConfig.from_dict(dict(document), context, where=where)
    if config.token:
        # A token is enough, and certificates of clients take a TLS context each.
        return KubeConfig(
            config.server,
            ca_pem=config.ca_pem,
            token=config.token,
            tls_server_name=config.tls_server_name,
            insecure_skip_tls_verify=config.insecure_skip_tls_verify,
            namespace=config.namespace,
        )
    return config


def for_run(config: KubeConfig, env: Mapping[str, str]) -> KubeConfig:
    """Return the access with which kubectl acts for the attached test that has started it."""
    # A signed token has dots, and cannot name a run.
    if not env.get(RUN_VARIABLE) or not config.token or "." in config.token:
        return config
    return replace(config, token=f"{config.token}{RUN_SEPARATOR}{env[RUN_VARIABLE]}")


def of_pod(env: Mapping[str, str], read_file: Read) -> KubeConfig | None:
    """The access of a pod's service account, None elsewhere."""
    host, port = env.get("KUBERNETES_SERVICE_HOST"), env.get("KUBERNETES_SERVICE_PORT")
    if not host or not port:
        return None
    try:
        token, ca, namespace = (
            read_file(f"{_ACCOUNT}/{name}").decode() for name in ("token", "ca.crt", "namespace")
        )
    except OSError:
        return None
    return KubeConfig(
        f"{SCHEME}://{join_host_port(host, port)}", ca_pem=ca, token=token, namespace=namespace
    )


def without_any() -> KubeConfig:
    """Return the default server, which kubectl uses without any configuration."""
    return KubeConfig("http://localhost:8080")
