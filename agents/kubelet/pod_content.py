"""Prepares the containers of a pod: volumes, environment, command line.

Objects the pod refers to are read from the API server when the pod starts.  Those of volumes
are read again periodically, and those of variables before each restart.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
from typing import TYPE_CHECKING, Any, Final, NamedTuple
from weakref import WeakValueDictionary

from podwire.agents.kubelet.core.environment import (
    ContainerConfigError,
    command_line,
    container_environment,
    mount_path_in,
    pod_variables,
    text_data,
)
from podwire.agents.kubelet.core.real_pods import host_directory
from podwire.agents.kubelet.core.resolv_conf import resolv_conf
from podwire.agents.kubelet.core.tokens import Token, needs_renewal, token_specs
from podwire.agents.kubelet.core.volumes import (
    VolumeError,
    build_volumes,
    check_storage,
    claim_names,
    env_sources,
    read_only_claims,
    volume_sources,
    with_mounted_volumes,
)
from podwire.agents.kubelet.empty_dirs import EmptyDir
from podwire.agents.kubelet.file_permissions import (
    apply_volume_permissions,
    root_permissions,
    user_in,
    with_home,
)
from podwire.agents.kubelet.sandbox import hosts_file
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.local_path import points_into
from podwire.emulator.kube.client.meta import parse_time, pod_ips
from podwire.emulator.kube.client.resource import (
    CONFIGMAPS,
    PERSISTENTVOLUMECLAIMS,
    PERSISTENTVOLUMES,
    SECRETS,
    SERVICEACCOUNTS,
)
from podwire.emulator.userland.shell.files import MemoryFiles, normalize
from podwire.emulator.userland.shell.host_files import HostFiles, HostPathError, make_host_path
from podwire.emulator.userland.shell.kept_files import KeptFiles

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from podwire.agents.kubelet.config import KubeletConfig
    from podwire.agents.kubelet.core.spec import ContainerSpec, PodSpec
    from podwire.agents.kubelet.core.tokens import TokenSpec
    from podwire.agents.kubelet.core.volumes import VolumeFiles
    from podwire.agents.kubelet.sandbox import Sandbox
    from podwire.emulator.base.clock import Clock
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.kube.client.store import Lister
    from podwire.emulator.userland.workloads.image import Image

_RESOURCES: Final = {
    "configmap": CONFIGMAPS,
    "secret": SECRETS,
    "persistentvolumeclaim": PERSISTENTVOLUMECLAIMS,
    "persistentvolume": PERSISTENTVOLUMES,
}
# Directories every image has.
_DIRECTORIES = (
    *("/bin", "/dev", "/etc", "/home", "/lib", "/proc", "/root", "/run", "/sbin", "/sys"),
    *("/tmp", "/usr", "/usr/bin", "/var"),
)
# They are mounted for every container, also where its root is read-only.
_WRITABLE = ("/dev", "/etc/hosts")
ROOT_CA = "kube-root-ca.crt"
# The namespaces whose ROOT_CA is cached, 2 KiB each; a full cache is emptied.
MAX_ROOT_CAS: Final = 64
# How long a restart waits for current variables; it must work without the API server too.
REREAD_TIMEOUT_S: Final = 1.0


class Prepared(NamedTuple):
    """A container ready to start."""

    argv: tuple[str, ...]
    env: dict[str, str]
    files: MemoryFiles


class PodContent:
    """Reads the objects that pods refer to, and keeps them as long as the pod runs."""

    def __init__(
        self, config: KubeletConfig, client: RestClient, services: Lister, clock: Clock
    ) -> None:
        self._config = config
        self._client = client
        self._services = services
        self._clock = clock
        # By the pod's UID, then by kind and name; None for an object that does not exist.
        self._objects: dict[str, dict[tuple[str, str], Object | None]] = {}
        # Newer versions that a restart has read; only environment variables use them.
        self._reread: dict[str, dict[tuple[str, str], Object | None]] = {}
        self._tokens: dict[str, dict[TokenSpec, Token]] = {}
        # Labels and annotations, as the volumes have them.
        self._shown: dict[str, tuple[Object, Object]] = {}
        self._volumes: dict[str, dict[str, MemoryFiles]] = {}
        # The entries of ``spec.volumes`` that have been set up.
        self._mounted: dict[str, tuple[Mapping[str, Any], ...]] = {}
        # What subPath mounts show of the API server's content, by uid, container and mount path.
        self._snapshots: dict[str, dict[tuple[str, str], MemoryFiles]] = {}
        # Persistent volumes in use, by their directories.
        self._persistent: WeakValueDictionary[str, KeptFiles] = WeakValueDictionary()
        # The files of each container's newest run, by the pod's uid and the container's name.
        self._roots: dict[str, dict[str, MemoryFiles]] = {}
        # Every pod has this ConfigMap of its namespace, and it never changes.
        self._root_cas: dict[str, Object] = {}

    async def prepare(self, pod: PodSpec) -> None:
        """Read every object that the pod refers to; VolumeError if a volume cannot be set up."""
        pod = with_mounted_volumes(pod)
        found: dict[tuple[str, str], Object | None] = {}
        for kind, name in dict.fromkeys((*volume_sources(pod), *env_sources(pod))):
            found[kind, name] = await self._get(kind, pod.namespace, name)
        for name in claim_names(pod):
            claim = await self._get("persistentvolumeclaim", pod.namespace, name)
            found["persistentvolumeclaim", name] = claim
            if claim is not None and (volume := claim["spec"].get("volumeName")):
                found["persistentvolume", volume] = await self._get("persistentvolume", "", volume)
        tokens = {
            spec: await self._token(pod, volume, spec) for spec, volume in token_specs(pod).items()
        }
        # Detect errors now, before the pod gets an address.
        volumes = build_volumes(pod, self._config, lambda *key: found.get(key), lambda _: "", ())
        if pod.uid not in self._objects:
            self._check_storage(pod, found)
        for name, volume in volumes.items():
            if volume.host_path:
                try:
                    self._find_host_path(name, volume)
                except VolumeError:
                    # Upstream's manifests mount paths such as /sys/fs/bpf, which no daemon reads.
                    image_of = self._config.system_image
                    if image_of is None or not any(image_of(pod, each) for each in pod.containers):
                        raise
        self._objects[pod.uid], self._tokens[pod.uid] = found, tokens
        self._shown[pod.uid], self._mounted[pod.uid] = _texts(pod), pod.volumes
        self._reread.pop(pod.uid, None)
        self._rewrite(pod)

    def _check_storage(self, pod: PodSpec, found: Mapping[tuple[str, str], Object | None]) -> None:
        def has_directory(path: str) -> bool:
            return (self._config.state_dir / path.lstrip("/")).is_dir()

        def is_in_use(volume: str) -> bool:
            return any(("persistentvolume", volume) in each for each in self._objects.values())

        check_storage(pod, lambda *key: found.get(key), has_directory, is_in_use)

    def _as_prepared(self, pod: PodSpec) -> PodSpec:
        """Return the pod with only the volumes that have been set up."""
        return pod._replace(volumes=self._mounted.get(pod.uid, ()))

    def _find_host_path(self, name: str, volume: VolumeFiles) -> None:
        """Check or create a hostPath on the node, unless real containers get it from the host."""
        try:
            host_directory(volume.host_path, self._config.host_paths)
        except ContainerConfigError:
            try:
                make_host_path(self._config.state_dir, volume.host_path, volume.host_type)
            except (HostPathError, OSError) as error:
                raise VolumeError(name, str(error)) from None

    def config_map(self, pod: PodSpec, name: str) -> dict[str, str] | None:
        """The data of a ConfigMap as the pod sees it; None if the pod does not refer to it."""
        return self.data_of(pod, "configmap", name)

    def data_of(self, pod: PodSpec, kind: str, name: str) -> dict[str, str] | None:
        """Like ``config_map``, for the kind "configmap" or "secret"."""
        found = self._objects.get(pod.uid, {}).get((kind, name))
        return None if found is None else text_data(found, kind)

    def volume_size(self, pod: PodSpec, name: str) -> int:
        """Return the bytes that built-in containers have written to a volume."""
        files = self._volumes.get(pod.uid, {}).get(name)
        return 0 if files is None else files.total_size()

    def has_volume_in(self, directory: str) -> bool:
        """Return whether a pod that has not finished has a persistent volume in a directory."""
        return any(
            kind == "persistentvolume" and obj is not None and points_into(obj["spec"], directory)
            for objects in self._objects.values()
            for (kind, _), obj in objects.items()
        )

    async def logins(self, pod: PodSpec) -> tuple[list[str], list[str]]:
        """The logins in the pod's imagePullSecrets, and the names of those that are missing."""
        found, missing = [], []
        for name in pod.pull_secrets:
            secret = await self._get("secret", pod.namespace, name)
            if secret is None:
                missing.append(name)
                continue
            data = text_data(secret, "secret")
            found += [data[key] for key in (".dockerconfigjson", ".dockercfg") if key in data]
        return found, missing

    async def renew_tokens(self, pods: Iterable[PodSpec]) -> list[str]:
        """Replace the tokens that are due; return the rejections, whose pods keep the old ones."""
        failures = []
        for pod in pods:
            tokens = self._tokens.get(pod.uid, {})
            for spec, token in list(tokens.items()):
                if not needs_renewal(spec, token, self._clock.time()):
                    continue
                try:
                    tokens[spec] = await self._token(pod, token_specs(pod)[spec], spec)
                except (ApiError, VolumeError) as error:
                    failures.append(f"{pod.full_name}: {error}")
                else:
                    self._rewrite(pod)
        return failures

    async def refresh(self, pods: Iterable[PodSpec]) -> None:
        """Read the ConfigMaps and Secrets of volumes again, and change the files of running pods.

        Changed labels and annotations update the files too.  Environment variables do not change.
        """
        read: dict[tuple[str, str, str], Object | None] = {}
        for pod in pods:
            objects = self._objects.get(pod.uid)
            if objects is None or pod.uid not in self._volumes:
                continue
            changed = self._shown[pod.uid] != (shown := _texts(pod))
            self._shown[pod.uid] = shown
            for kind, name in volume_sources(self._as_prepared(pod)):
                key = (kind, pod.namespace, name)
                if name == ROOT_CA:
                    continue
                if key not in read:
                    read[key] = await self._get(*key)
                before = objects.get((kind, name))
                if read[key] != before:
                    objects[kind, name] = read[key]
                    if read[key] is None and not self._is_complete(pod):
                        objects[kind, name] = before  # what is not optional stays when deleted
                    else:
                        changed = True
            if changed:
                self._rewrite(pod)

    def _is_complete(self, pod: PodSpec) -> bool:
        try:
            self._build(pod, ())
        except VolumeError:
            return False
        return True

    def _rewrite(self, pod: PodSpec) -> None:
        if pod.uid not in self._volumes:
            return  # no container has started yet, or the pod has finished during a request
        now = self._clock.time()
        for name, volume in self._build(pod, pod_ips(pod.obj)).items():
            if volume.read_only and name in self._volumes[pod.uid]:
                files = {f"/{path}": (data, now) for path, data in volume.files.items()}
                self._volumes[pod.uid][name].replace_files(files)

    def forget(self, pod: PodSpec) -> None:
        """Drop the objects of a pod that has finished."""
        for table in (self._objects, self._reread, self._tokens, self._shown, self._mounted):
            table.pop(pod.uid, None)
        for files in (
            *self._volumes.pop(pod.uid, {}).values(),
            *self._roots.pop(pod.uid, {}).values(),
            *self._snapshots.pop(pod.uid, {}).values(),
        ):
            files.clear()

    async def reread_variables(self, pod: PodSpec) -> None:
        """Read the ConfigMaps and Secrets of variables again, if the API server responds."""
        if not (sources := env_sources(pod)):
            return
        objects = self._reread.setdefault(pod.uid, {})
        with contextlib.suppress(TimeoutError, ApiError, ApiUnreachableError):
            async with asyncio.timeout(REREAD_TIMEOUT_S):
                for kind, name in sources:
                    objects[kind, name] = await self._get(kind, pod.namespace, name)

    async def container(
        self, pod: PodSpec, spec: ContainerSpec, image: Image, sandbox: Sandbox
    ) -> Prepared:
        """The container's command line, environment and files.

        Raises ContainerConfigError or VolumeError naming what is missing.
        """
        is_ephemeral = any(each.name == spec.name for each in pod.ephemeral_containers)
        if is_ephemeral and (spec.mounts or spec.env or spec.env_from):
            await self.prepare(pod)  # it may be the first to use a volume or an object
        objects = self._objects.get(pod.uid, {})
        missing = [key for key, obj in objects.items() if obj is None]
        for kind, name in missing:
            objects[kind, name] = await self._get(kind, pod.namespace, name)
        objects = objects | self._reread.get(pod.uid, {})
        variables = pod_variables(
            pod,
            spec,
            self._config,
            services=self._services.list(),
            lookup=lambda kind, name: objects.get((kind, name)),
            pod_ips=sandbox.ips,
        )
        env = container_environment(variables, with_home(spec, image), sandbox.hostname)
        argv = command_line(spec, image.entrypoint, image.cmd, variables)
        sub_paths = [mount_path_in(mount, variables) for mount in spec.mounts]
        return Prepared(argv, env, self._files(pod, spec, image, sandbox, argv, sub_paths))

    def _files(
        self,
        pod: PodSpec,
        spec: ContainerSpec,
        image: Image,
        sandbox: Sandbox,
        argv: tuple[str, ...],
        sub_paths: Sequence[str],
    ) -> MemoryFiles:
        now = self._clock.time()
        files: dict[str, tuple[bytes, float]] = dict(image.files)
        files["/etc/hostname"] = (f"{sandbox.hostname}\n".encode(), now)
        files["/etc/hosts"] = (hosts_file(pod, sandbox, self._config), now)
        files["/etc/resolv.conf"] = (
            resolv_conf(pod, self._config, self._config.read_resolv_conf()).text,
            now,
        )
        writable: tuple[str, ...] = _WRITABLE
        if spec.message_path:
            files[normalize(spec.message_path)] = (b"", now)
            writable = (*writable, normalize(spec.message_path))
        roots = self._roots.setdefault(pod.uid, {})
        # An ephemeral container may be in the PID namespace of another.
        target = roots.get(spec.target)
        first = "\0".join((*argv, "")).encode
        if target is not None:
            first = functools.partial(target.read, "/proc/1/cmdline")
        permissions = root_permissions(spec, image)
        special = (path for path, each in permissions.items() if each.is_dir)
        root = MemoryFiles(
            self._clock.time,
            files=files,
            generated={"/proc/1/cmdline": first},
            directories=(*_DIRECTORIES, *special, image.working_dir, spec.working_dir or "/"),
            disk=self._config.state_dir,
            writable=(*writable, *image.volumes) if spec.read_only_root else None,
            user=user_in(spec, image),
        )
        root.permissions = permissions
        if target is not None:
            root.mount("/proc/1/root", target)
            for path, mounted, sub_path, read_only in target.mounts():
                root.mount(f"/proc/1/root{path}", mounted, sub_path=sub_path, read_only=read_only)
        if spec.name in roots:
            roots[spec.name].clear()
        roots[spec.name] = root
        volumes = self._pod_volumes(pod, sandbox)
        protected = read_only_claims(pod, lambda *key: self._objects.get(pod.uid, {}).get(key))
        for mount, sub_path in zip(spec.mounts, sub_paths, strict=True):
            volume = volumes.get(mount["name"])
            if volume is not None:
                # Content from the API server is read-only.
                is_fixed = volume.is_from_api or mount["name"] in protected
                is_fixed = is_fixed or bool(mount.get("readOnly"))
                if sub_path and volume.is_from_api:
                    volume = self._snapshot(pod, (spec.name, mount["mountPath"]), volume)
                root.mount(mount["mountPath"], volume, sub_path=sub_path, read_only=is_fixed)
        return root

    def _snapshot(self, pod: PodSpec, mount: tuple[str, str], volume: MemoryFiles) -> MemoryFiles:
        """Copy a volume for one run of a container: a subPath mount receives no updates."""
        snapshots = self._snapshots.setdefault(pod.uid, {})
        if mount in snapshots:
            snapshots[mount].clear()
        snapshots[mount] = volume.snapshot()
        return snapshots[mount]

    def _pod_volumes(self, pod: PodSpec, sandbox: Sandbox) -> dict[str, MemoryFiles]:
        """The pod's volumes, created once: an emptyDir survives restarts of containers."""
        volumes = self._volumes.setdefault(pod.uid, {})
        if len(volumes) == len(self._mounted.get(pod.uid, ())):
            return volumes
        for name, volume in self._build(pod, sandbox.ips).items():
            if name not in volumes:
                files = self._open(pod, name, volume)
                apply_volume_permissions(files, pod, name, volume)
                volumes[name] = files
        return volumes

    def _open(self, pod: PodSpec, name: str, volume: VolumeFiles) -> MemoryFiles:
        if volume.directory:
            return self._kept(volume.directory)
        if volume.read_only or volume.in_memory or volume.host_path:
            return self._made(volume)
        return EmptyDir(self._clock.time, self._config.state_dir, pod.uid, name)

    def _made(self, volume: VolumeFiles) -> MemoryFiles:
        """A volume that is in memory, or is the node's."""
        now = self._clock.time()
        if volume.host_path:
            host = HostFiles(self._clock.time, self._config.state_dir, volume.host_path)
            host.host_path = volume.host_path
            return host
        files = MemoryFiles(
            self._clock.time,
            files={f"/{path}": (data, now) for path, data in volume.files.items()},
            disk=self._config.state_dir,
        )
        files.directory_mode, files.is_tmpfs = 0o777, volume.in_memory
        if volume.in_memory:
            files.capacity = volume.size_limit
        files.is_from_api = volume.read_only
        return files

    def _kept(self, directory: str) -> MemoryFiles:
        """A persistent volume; pods of this node that use it concurrently see the same files."""
        files = self._persistent.get(directory)
        if files is None:
            files = KeptFiles(self._clock.time, self._config.state_dir, directory)
            self._persistent[directory] = files
        return files

    def _build(self, pod: PodSpec, ips: tuple[str, ...]) -> dict[str, VolumeFiles]:
        objects, tokens = self._objects.get(pod.uid, {}), self._tokens.get(pod.uid, {})
        return build_volumes(
            self._as_prepared(pod),
            self._config,
            lambda kind, name: objects.get((kind, name)),
            lambda spec: tokens[spec].text if spec in tokens else "",
            ips,
        )

    async def _get(self, kind: str, namespace: str, name: str) -> Object | None:
        is_root_ca = (kind, name) == ("configmap", ROOT_CA)
        if is_root_ca and namespace in self._root_cas:
            return self._root_cas[namespace]
        try:
            found = await self._client.get(_RESOURCES[kind], namespace, name)
        except ApiError as error:
            if error.is_not_found:
                return None
            raise
        if is_root_ca:
            if len(self._root_cas) >= MAX_ROOT_CAS:
                self._root_cas.clear()
            self._root_cas[namespace] = found
        return found

    async def _token(self, pod: PodSpec, volume: str, spec: TokenSpec) -> Token:
        """A token of the pod's service account; VolumeError if the account does not exist."""
        body: Object = {
            "apiVersion": "authentication.k8s.io/v1",
            "kind": "TokenRequest",
            "metadata": {"namespace": pod.namespace, "name": pod.service_account},
            "spec": {
                "audiences": [spec.audience] if spec.audience else [],
                "expirationSeconds": spec.seconds,
                "boundObjectRef": {
                    "kind": "Pod",
                    "apiVersion": "v1",
                    "name": pod.name,
                    "uid": pod.uid,
                },
            },
        }
        try:
            answer = await self._client.create(SERVICEACCOUNTS, body, subresource="token")
        except ApiError as error:
            if error.is_not_found:
                raise VolumeError(volume, f"failed to fetch token: {error}") from None
            raise
        status = answer.get("status") or {}
        issued_at = parse_time(status.get("expirationTimestamp")) - spec.seconds
        return Token(str(status.get("token", "")), issued_at)


def _texts(pod: PodSpec) -> tuple[Object, Object]:
    """Return a pod's labels and annotations, the mutable fields that its volumes can expose."""
    meta = pod.obj["metadata"]
    return dict(meta.get("labels") or {}), dict(meta.get("annotations") or {})
