"""The files in a pod's volumes (pure)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.kubelet.core.environment import (
    ContainerConfigError,
    byte_data,
    container_named,
    field_value,
    resource_value,
)
from podwire.agents.kubelet.core.tokens import token_spec
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.kube.apimachinery import quantity
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of
from podwire.emulator.kube.client.podclaims import not_made_for, pod_claims, unemulated_storage

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.agents.kubelet.config import KubeletConfig
    from podwire.agents.kubelet.core.environment import Lookup
    from podwire.agents.kubelet.core.spec import PodSpec
    from podwire.agents.kubelet.core.tokens import TokenSpec
    from podwire.emulator.kube.client.podclaims import PodClaim

    # Returns a service account token of the pod.
    TokenSource = Callable[[TokenSpec], str]


# Volumes whose files come from the API server.
API_KINDS: Final = ("configMap", "secret", "downwardAPI")
DEFAULT_MODE: Final = 0o644
_NO_DRIVER: Final = (
    "{kind} volumes are not emulated; use an emptyDir, or a claim of the class local-path, whose "
    "pods share its files on one node"
)


class VolumeError(PodwireError):
    """A volume cannot be set up; the text is that of the FailedMount event."""

    def __init__(self, volume: str, cause: str) -> None:
        super().__init__(f'MountVolume.SetUp failed for volume "{volume}" : {cause}')


class VolumeFiles(NamedTuple):
    """One volume: relative path → content."""

    files: dict[str, bytes]
    read_only: bool
    directory: str = ""
    """Where a persistent volume is on the node's disk; "" for others."""
    mode: int = DEFAULT_MODE
    modes: tuple[tuple[str, int], ...] = ()
    """The path and mode of each file that has individual permissions."""
    in_memory: bool = False
    """Whether it is a tmpfs on a real node."""
    host_path: str = ""
    host_type: str = ""
    """``path`` and ``type`` of a hostPath volume; "" for other volumes."""
    size_limit: int = 0
    """The bytes that an emptyDir may have; 0 without a limit."""


def with_mounted_volumes(pod: PodSpec) -> PodSpec:
    """Return the pod without the volumes that no container mounts, which are never set up."""
    names = {mount["name"] for each in pod.all_containers for mount in each.mounts}
    return pod._replace(volumes=tuple(each for each in pod.volumes if each["name"] in names))


def volume_sources(pod: PodSpec) -> tuple[tuple[str, str], ...]:
    """(kind, name) of every ConfigMap and Secret that the volumes use, each once."""
    found: dict[tuple[str, str], None] = {}
    for volume in pod.volumes:
        for source in (volume, *((volume.get("projected") or {}).get("sources") or ())):
            if source.get("configMap"):
                found["configmap", source["configMap"]["name"]] = None
            secret = source.get("secret")
            if secret:
                found["secret", secret.get("secretName") or secret["name"]] = None
    return tuple(found)


def claim_names(pod: PodSpec) -> tuple[str, ...]:
    """The PersistentVolumeClaims that the volumes use, each once."""
    claims = pod_claims(pod.name, {"volumes": pod.volumes})
    return tuple(dict.fromkeys(each.name for each in claims))


def directory_of(volume: Mapping[str, Any]) -> str:
    """Return the directory of a PersistentVolume on its node.

    Storage that is not emulated has one only where a release before 0.8 has mounted it.
    """
    spec = volume["spec"]
    for kind in ("hostPath", "local"):
        if path := (spec.get(kind) or {}).get("path"):
            return str(path)
    return f"/var/lib/kubelet/volumes/{volume['metadata']['name']}"


def check_storage(
    pod: PodSpec,
    lookup: Lookup,
    has_directory: Callable[[str], bool],
    is_in_use: Callable[[str], bool],
) -> None:
    """Raise VolumeError for a volume that would not have the data or the access that it promises.

    ``is_in_use`` is whether another pod of the node has a PersistentVolume.  Storage without a
    driver still mounts where a release before 0.8 has mounted it, as a plain directory.
    """
    statuses = (
        *items(pod.obj, "status", "initContainerStatuses"),
        *items(pod.obj, "status", "containerStatuses"),
    )
    has_run = any(each.get("containerID") or each.get("lastState") for each in statuses)
    for volume in pod.volumes:
        if (kind := unemulated_storage(volume)) and not has_run:
            raise VolumeError(volume["name"], _NO_DRIVER.format(kind=kind))
    for used in pod_claims(pod.name, {"volumes": pod.volumes}):
        if (bound := _bound_volume(used, lookup)) is None:
            continue
        name = name_of(bound)
        if (kind := unemulated_storage(bound["spec"])) and not has_directory(directory_of(bound)):
            raise VolumeError(
                used.volume, f"PersistentVolume {name}: {_NO_DRIVER.format(kind=kind)}"
            )
        if "ReadWriteOncePod" in items(bound, "spec", "accessModes") and is_in_use(name):
            raise VolumeError(
                used.volume,
                "volume uses the ReadWriteOncePod access mode and is already in use by another pod",
            )


def env_sources(pod: PodSpec) -> tuple[tuple[str, str], ...]:
    """(kind, name) of every ConfigMap and Secret that the environments use, each once."""
    found: dict[tuple[str, str], None] = {}
    for container in pod.all_containers:
        for each in container.env_from:
            for field, kind in (("configMapRef", "configmap"), ("secretRef", "secret")):
                if each.get(field):
                    found[kind, each[field]["name"]] = None
        for entry in container.env:
            source = entry.get("valueFrom") or {}
            for field, kind in (("configMapKeyRef", "configmap"), ("secretKeyRef", "secret")):
                if source.get(field):
                    found[kind, source[field]["name"]] = None
    return tuple(found)


def build_volumes(
    pod: PodSpec,
    config: KubeletConfig,
    lookup: Lookup,
    token: TokenSource,
    pod_ips: tuple[str, ...],
) -> dict[str, VolumeFiles]:
    """Return every volume by name; VolumeError for one whose source is missing."""
    return {
        volume["name"]: _volume(volume, pod, config, lookup, token, pod_ips)
        for volume in pod.volumes
    }


def _volume(
    volume: Mapping[str, Any],
    pod: PodSpec,
    config: KubeletConfig,
    lookup: Lookup,
    token: TokenSource,
    pod_ips: tuple[str, ...],
) -> VolumeFiles:
    name = volume["name"]
    try:
        if "projected" in volume:
            files: dict[str, bytes] = {}
            modes: tuple[tuple[str, int], ...] = ()
            for source in volume["projected"].get("sources") or ():
                files |= _source(source, pod, config, lookup, token, pod_ips)
                modes += _own_modes(source)
            mode = _mode(volume["projected"])
            return VolumeFiles(files, read_only=True, mode=mode, modes=modes, in_memory=True)
        if any(kind in volume for kind in API_KINDS):
            section = next(volume[kind] for kind in API_KINDS if kind in volume)
            files = _source(volume, pod, config, lookup, token, pod_ips)
            return VolumeFiles(
                files,
                read_only=True,
                mode=_mode(section),
                modes=_own_modes(volume),
                in_memory="configMap" not in volume,
            )
        for claim in pod_claims(pod.name, {"volumes": (volume,)}):
            return _persistent(claim, pod, lookup)
    except ContainerConfigError as error:
        raise VolumeError(name, str(error)) from None
    in_memory = (volume.get("emptyDir") or {}).get("medium") == "Memory"
    host = volume.get("hostPath") or {}
    return VolumeFiles(
        {},
        read_only=False,
        in_memory=in_memory,
        host_path=str(host.get("path") or ""),
        host_type=str(host.get("type") or ""),
        size_limit=size_limit(volume),
    )


def size_limit(volume: Mapping[str, Any]) -> int:
    """Return the bytes that an emptyDir may have; 0 without a limit, and for other volumes."""
    limit = (volume.get("emptyDir") or {}).get("sizeLimit")
    return int(quantity.parse(limit)) if limit else 0


def exceeded_size_limit(pod: PodSpec, size_of: Callable[[str], int]) -> str:
    """Return the message with which a pod is evicted for an emptyDir that is too large, or ""."""
    for volume in pod.volumes:
        limit = size_limit(volume)
        if limit and size_of(volume["name"]) > limit:
            written = volume["emptyDir"]["sizeLimit"]
            return f'Usage of EmptyDir volume "{volume["name"]}" exceeds the limit "{written}". '
    return ""


def _bound_volume(used: PodClaim, lookup: Lookup) -> Mapping[str, Any] | None:
    name = dig(lookup("persistentvolumeclaim", used.name), "spec", "volumeName")
    return lookup("persistentvolume", name) if name else None


def read_only_claims(pod: PodSpec, lookup: Lookup) -> set[str]:
    """Return the volumes that are read-only in every container, whatever its mount asks."""
    found = set()
    for used in pod_claims(pod.name, {"volumes": pod.volumes}):
        spec = dig(_bound_volume(used, lookup), "spec") or {}
        # A hostPath volume has no mount options.
        has_option = "ro" in items(spec, "mountOptions") and "hostPath" not in spec
        if has_option or dig(spec, unemulated_storage(spec), "readOnly"):
            found.add(used.volume)
    return found | {
        volume["name"]
        for volume in pod.volumes
        if (volume.get("persistentVolumeClaim") or {}).get("readOnly")
    }


def _mode(section: Mapping[str, Any]) -> int:
    """The permissions of files, without setuid."""
    mode = (section or {}).get("defaultMode")
    return DEFAULT_MODE if mode is None else int(mode) & 0o777


def _own_modes(source: Mapping[str, Any]) -> tuple[tuple[str, int], ...]:
    """The permissions that are set on individual items."""
    section: Mapping[str, Any] = next((source[kind] for kind in API_KINDS if source.get(kind)), {})
    return tuple(
        (item["path"], int(item["mode"]) & 0o777)
        for item in section.get("items") or ()
        if item.get("mode") is not None
    )


def _persistent(used: PodClaim, pod: PodSpec, lookup: Lookup) -> VolumeFiles:
    name = used.name
    claim = lookup("persistentvolumeclaim", name)
    if claim is None:
        raise ContainerConfigError(f'persistentvolumeclaim "{name}" not found')
    if used.is_ephemeral and (why := not_made_for(claim, pod.name, pod.uid)):
        raise ContainerConfigError(why)
    phase = (claim.get("status") or {}).get("phase") or "Pending"
    bound = claim["spec"].get("volumeName")
    if phase != "Bound" or not bound:
        raise ContainerConfigError(
            f'PVC {pod.namespace}/{name} has non-bound phase ("{phase}") or empty '
            "pvc.Spec.VolumeName"
        )
    volume = lookup("persistentvolume", bound)
    if volume is None:
        raise ContainerConfigError(f'persistentvolume "{bound}" not found')
    return VolumeFiles({}, read_only=False, directory=directory_of(volume))


def _source(
    source: Mapping[str, Any],
    pod: PodSpec,
    config: KubeletConfig,
    lookup: Lookup,
    token: TokenSource,
    pod_ips: tuple[str, ...],
) -> dict[str, bytes]:
    if "serviceAccountToken" in source:
        section = source["serviceAccountToken"]
        return {section.get("path", "token"): token(token_spec(section)).encode()}
    if "downwardAPI" in source:
        return {
            item["path"]: _downward(item, pod, config, pod_ips).encode()
            for item in source["downwardAPI"].get("items") or ()
        }
    for field, kind in (("configMap", "configmap"), ("secret", "secret")):
        section = source.get(field)
        if section is not None:
            return _keys(section, kind, lookup)
    return {}


def _downward(
    item: Mapping[str, Any], pod: PodSpec, config: KubeletConfig, pod_ips: tuple[str, ...]
) -> str:
    if "fieldRef" in item:
        return field_value(item["fieldRef"]["fieldPath"], pod, config, pod_ips)
    reference = item["resourceFieldRef"]
    return resource_value(reference, container_named(pod, reference.get("containerName")), config)


def _keys(section: Mapping[str, Any], kind: str, lookup: Lookup) -> dict[str, bytes]:
    name = section.get("secretName") or section["name"]
    found = lookup(kind, name)
    if found is None:
        if section.get("optional"):
            return {}
        raise ContainerConfigError(f'{kind} "{name}" not found')
    data = byte_data(found, kind)
    items = section.get("items")
    if not items:
        return data
    missing = [item["key"] for item in items if item["key"] not in data]
    if missing and not section.get("optional"):
        raise ContainerConfigError(f"references non-existent {kind} key: {missing[0]}")
    return {item["path"]: data[item["key"]] for item in items if item["key"] in data}
