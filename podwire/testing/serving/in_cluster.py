"""Shows served code its container's service account files, resolv.conf, hosts file and volumes.

All but volumes are anonymous temporary files, so nothing remains of them if the test process is
killed.
"""

from __future__ import annotations

import functools
import os
import tempfile
from pathlib import PurePath
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base import linux
from podwire.emulator.base.files.descriptors import DESCRIPTORS
from podwire.emulator.host.mounts import is_within, names_of
from podwire.emulator.userland.workloads.in_cluster import ACCOUNT
from podwire.testing.instances.instance import State, in_pods, outside_pods
from podwire.testing.patches.installer import Hook, PatchSet
from podwire.testing.serving.audit import absolute
from podwire.testing.serving.default_resolvers import (
    RESOLV_CONF,
    discarding_pods_resolvers,
    note_reader,
)
from podwire.testing.serving.volumes import CHANGING_FLAGS, is_denied, redirected

if TYPE_CHECKING:
    from podwire.testing.instances.instance import Instance

_ACCOUNT_NAMES: Final = names_of(ACCOUNT)


def _on_host(instance: Instance, path: Any, *, is_change: bool = False) -> Any:
    """Return the path of the host's file that served code means by ``path``."""
    if not isinstance(path, str | bytes | PurePath) or instance.state is State.DEAD:
        return redirected(instance, path, is_change=is_change)
    normal = os.path.normpath(os.fsdecode(path))
    if normal in _ACCOUNT_NAMES:
        return DESCRIPTORS  # clients only check that it is a directory
    directory, _, name = normal.rpartition("/")
    # Clients prefer this file, which would give the pod the credentials of the user's clusters.
    if name == "config" and directory == os.path.normpath(os.path.expanduser("~/.kube")):
        return f"{DESCRIPTORS}/kubeconfig"
    is_of_account = directory in _ACCOUNT_NAMES
    if is_change and is_of_account and instance.account:
        raise linux.error(linux.EROFS, path=normal)
    text = instance.account.get(name) if is_of_account else instance.resolver_files.get(normal)
    if text is None:
        return redirected(instance, path, is_change=is_change)
    if normal == RESOLV_CONF:
        note_reader(instance)
    return _path_of_copy(instance, normal, text)


def _path_of_copy(instance: Instance, path: str, text: str) -> str:
    """Return the path of the instance's copy of a file; the first call creates that copy."""
    if path not in instance.file_copies:
        file = outside_pods().run(lambda: tempfile.TemporaryFile(buffering=0))  # noqa: SIM115
        instance.sockets[file] = file.close
        file.write(text.encode())
        instance.file_copies.setdefault(path, file)  # other threads see it only when it is complete
    instance.file_copies[path].seek(0)  # on macOS, the new descriptor shares this position
    return f"{DESCRIPTORS}/{instance.file_copies[path].fileno()}"


def _to_open(instance: Instance, path: Any, *, is_change: bool) -> Any:
    """Return the result of ``_on_host`` for a call that opens the file; raises OSError."""
    if is_denied(instance, path, os.R_OK):
        raise linux.error(linux.EACCES, path=os.fsdecode(path))
    return _on_host(instance, path, is_change=is_change)


def _open(
    instance: Instance, original: Hook, /, path: Any, flags: int, *args: Any, **options: Any
) -> Any:
    if instance.mounts and options.get("dir_fd") is not None:
        path = absolute(path, options["dir_fd"])
    if (on_host := _to_open(instance, path, is_change=bool(flags & CHANGING_FLAGS))) is not path:
        flags &= ~os.O_NOFOLLOW  # the path of a descriptor is a link, unlike the pod's file
    return original(on_host, flags, *args, **options)


def _open_file(
    instance: Instance, original: Hook, /, file: Any, mode: Any = "r", *args: Any, **options: Any
) -> Any:
    is_change = isinstance(mode, str) and not {*mode}.isdisjoint("wax+")
    return original(_to_open(instance, file, is_change=is_change), mode, *args, **options)


def _stat(instance: Instance, original: Hook, /, path: Any, **options: Any) -> Any:
    if instance.mounts and options.get("dir_fd") is not None:
        path = absolute(path, options["dir_fd"])
    if (on_host := _on_host(instance, path)) is not path:
        options.pop("follow_symlinks", None)
    return original(on_host, **options)


def _access(instance: Instance, original: Hook, /, path: Any, mode: int, **options: Any) -> Any:
    if options.get("dir_fd") is None and is_denied(instance, path, mode):
        return False
    if mode & os.W_OK and instance.account and _is_in_account(path):
        return False
    return original(_on_host(instance, path), mode, **options)


def _is_in_account(path: Any) -> bool:
    if not isinstance(path, str | bytes | PurePath):
        return False
    return any(is_within(os.path.normpath(os.fsdecode(path)), each) for each in _ACCOUNT_NAMES)


def _with_paths(instance: Instance, original: Hook, /, *args: Any, **options: Any) -> Any:
    on_host = functools.partial(_on_host, instance)
    return original(*map(on_host, args), **{key: on_host(each) for key, each in options.items()})


def _own_default(instance: Instance, original: Hook, cls: type, *args: Any) -> Any:
    """Call a method of the Kubernetes client's ``Configuration`` on the instance's own subclass.

    ``load_incluster_config`` stores the pod's token in a class, which all pods would share.
    """
    if cls not in instance.subclasses.values():  # these methods call each other
        cls = instance.subclasses.setdefault(cls, type(cls.__name__, (cls,), {}))
    return original(cls, *args)


IN_CLUSTER: Final = PatchSet(
    {
        "io: open": in_pods(_open_file),
        "os: open": in_pods(_open),
        "os: stat lstat": in_pods(_stat),
        "os: access": in_pods(_access),
        "ssl.SSLContext: load_verify_locations": in_pods(_with_paths),
        "kubernetes.client.Configuration: set_default get_default_copy": in_pods(_own_default),
        "kubernetes.client.Configuration: get_default": in_pods(_own_default),
        "kubernetes_asyncio.client.Configuration: set_default": in_pods(_own_default),
        "kubernetes_asyncio.client.Configuration: get_default_copy": in_pods(_own_default),
        "kubernetes_asyncio.client.Configuration: get_default": in_pods(_own_default),
    },
    redirect_builtins=True,
    around=discarding_pods_resolvers,
)
