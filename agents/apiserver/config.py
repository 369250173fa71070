"""The settings of an API server."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Protocol

from podwire.emulator.base.eras import MODERN
from podwire.emulator.base.values import value_class
from podwire.emulator.kube.apimachinery.kinds.core.pod import EVICTION_TOLERATION_S
from podwire.etcd.core.access import NO_ACCESS, EtcdAccess

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Iterable, Mapping, Sequence

    from podwire.agents.apiserver.journal.core.log import Journal
    from podwire.emulator.base.eras import ApiServerBehavior
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.net.events import Event

    TopologyEvents = Callable[[], AsyncGenerator[Event]]
    # Takes a URL's query.
    MapFrames = Callable[[Mapping[str, Sequence[str]]], AsyncGenerator[Mapping[str, Any]]]

# The real server's default of --max-request-body-bytes (3 MiB).
MAX_BODY_BYTES: Final = 3 * 1024 * 1024
# Bodies above this are compressed if the client asks (apiserver responsewriters, 128 KiB).
GZIP_ABOVE_BYTES: Final = 128 * 1024
# zlib's number (wbits) for gzip's format; the module gzip would be a fiftieth of all imports.
GZIP: Final = 31
# How long a read waits for the cache to reach a revision (cacher blockTimeout).
FRESH_TIMEOUT_S: Final = 3.0
# Events of one resource a resumed watch may go back to.  Those of the last seconds are for clients
# that have just got a list and now ask for a watch, the others for those that lost a connection.
# Upstream's cache has 100 to 100,000, and tries to keep those of 75 s.
WATCH_RING: Final = 512
WATCH_RING_OLDER: Final = 128
WATCH_RING_S: Final = 10
# The same in bytes of stored objects, of which one may have 1.5 MiB.
WATCH_RING_BYTES: Final = 16 * 1024 * 1024
# An event that is decoded and encoded for its watchers takes ten times the memory of its stored
# bytes.  So only the newest WATCH_RING_DECODED stay in that form, for one to two times DECODED_S.
WATCH_RING_DECODED: Final = 128
DECODED_S: Final = 1.0
# After so many events memory is given back to the system, once there are no more.
EVENTS_BEFORE_TRIM: Final = 500
# Events one slow watcher may fall behind before its stream is ended; it lists again.
MAX_WATCH_BACKLOG: Final = 10_000
# Between two bookmarks of an idle watch (cacher bookmarkFrequency).
BOOKMARK_PERIOD_S: Final = 60.0
# Streams the emulated network's events; the user must be allowed to watch all nodes and pods.
TOPOLOGY_PATH: Final = "/podwire/topology"
# Upgrades to the connection of a machine's hub.
HUB_PATH: Final = "/podwire/hub"
# Streams the live map, with the same permissions.
MAP_PATH: Final = "/podwire/map"
# How often a watch without events checks whether its client is still connected.
WATCH_LIVENESS_S: Final = 15.0
# A watch without timeoutSeconds lasts this long to twice this long (--min-request-timeout).
MIN_WATCH_S: Final = 1800.0
# Consistent lists kept for their next page; each holds references only.
MAX_LIST_SNAPSHOTS: Final = 64
# Attempts of a patch when others change the object concurrently (maxRetryWhenPatchConflicts).
PATCH_RETRIES: Final = 5


@value_class
class UserInfo:
    """The user of a request; ``extra`` has further attributes, by name."""

    name: str
    groups: tuple[str, ...] = ()
    uid: str = ""
    extra: tuple[tuple[str, tuple[str, ...]], ...] = ()


class StorageView(NamedTuple):
    """A read-only, cluster-scoped resource that shows another program's JSON records in etcd."""

    plural: str
    # Of the records' keys; it is outside all roots, and also names the resource's directory.
    prefix: str
    # Returns the name of a key's object, or "" if the key has none.
    name_of: Callable[[str], str]
    # Returns the object of a key and its value, or None if the value is invalid.
    convert: Callable[[str, Object], Object | None]
    # For a client that tries to write: why it cannot, and what to do instead.
    advice: str


class StorageAlias(NamedTuple):
    """How a kind is served in its stored version, where its objects may have other names."""

    short_names: tuple[str, ...] = ()
    stored_name: Callable[[str], str] = str
    shown_name: Callable[[str], str] = str
    # See ``Strategy``; these apply to both groups.
    selectable_fields: Callable[[Object], dict[str, str]] = lambda obj: {}
    implied_labels: Callable[[Object], dict[str, str]] | None = None


@dataclass(frozen=True, slots=True)
class StorageRoot:
    """Where custom resources of a group are kept, if not below ``/registry/``.

    An object's key is ``<root><plural>/[<namespace>/]<name>``; ``root`` ends in a slash.
    ``api_version`` is the apiVersion of stored objects.  ``views`` are the group's resources that
    are not stored there.  The kinds in ``aliases`` are also served as ``api_version``.
    """

    root: str
    api_version: str
    views: tuple[StorageView, ...] = ()
    aliases: Mapping[str, StorageAlias] = field(default_factory=dict, hash=False)


def alias_groups(roots: Mapping[str, StorageRoot]) -> dict[str, str]:
    """Return the version of each API group in which aliases are served."""
    parts = (root.api_version.partition("/") for root in roots.values() if root.aliases)
    return {group: version for group, _, version in parts}


class FrontProxy(NamedTuple):
    """How extension servers know the API server: paths of its certificate, the key, and the CA."""

    cert: str
    key: str
    ca: str


class ValidationResult(NamedTuple):
    """The result of the validation of a custom resource by its own program (``Admission``).

    ``unknown`` are paths (keys and indexes) of fields the kind does not have, ``errors`` are
    (field, value, reason).
    """

    unknown: tuple[tuple[str | int, ...], ...] = ()
    errors: tuple[tuple[str, object, str], ...] = ()
    warnings: tuple[str, ...] = ()


class Admission(Protocol):
    """Validates an object before it is stored, in its stored form; pure."""

    def __call__(
        self, new: Object, old: Object | None, others: Iterable[Object]
    ) -> ValidationResult:
        """``old`` is what it replaces, ``others`` are all of its kind."""


@dataclass(frozen=True, slots=True)
class ApiServerConfig:
    """The settings of one API server.

    ``tls_cert``, ``tls_key``, ``client_ca`` and ``kubelet_ca`` are paths.
    ``service_cidr`` is one range, or two with a comma; the first is of the primary IP family.

    ``advertise_ip`` and ``advertise_port`` are that family's address behind the ``kubernetes``
    Service.  ``tokens`` maps bearer tokens to users; a client certificate's CN is the user and its
    O the groups.  ``definitions`` are CustomResourceDefinitions that exist from the start.
    For API groups whose objects belong to another program, ``storage_roots`` has their place in
    etcd and ``admissions`` their validation, both by group.  ``kinds`` are modules with kinds
    in addition to the built-in ones (emulator/kube/apimachinery/kinds/table.py).
    """

    listen_host: str
    listen_port: int
    etcd_endpoints: tuple[str, ...]
    tls_cert: str
    tls_key: str
    client_ca: str
    service_cidr: str
    advertise_ip: str
    advertise_port: int
    kubelet_token: str = field(repr=False)
    kubelet_ca: str
    # None: it shows no certificate to extension servers.
    front_proxy: FrontProxy | None = None
    etcd_access: EtcdAccess = NO_ACCESS
    # True: etcd runs as the same Unix user, so another user's listener at its address gets no data.
    etcd_is_ours: bool = False
    tokens: Mapping[str, UserInfo] = field(default_factory=dict, repr=False)
    node_port_range: tuple[int, int] = (30000, 32767)
    behavior: ApiServerBehavior = MODERN.api_server
    # How long pods stay on a node that is not ready (--default-not-ready-toleration-seconds).
    evict_after_s: int = EVICTION_TOLERATION_S
    definitions: tuple[Mapping[str, Any], ...] = ()
    # Served without being stored, until a stored definition of the same name replaces them.
    default_definitions: tuple[Mapping[str, Any], ...] = ()
    # What a new cluster has in addition to what the API server itself needs.
    first_objects: tuple[Mapping[str, Any], ...] = ()
    storage_roots: Mapping[str, StorageRoot] = field(default_factory=dict)
    admissions: Mapping[str, Admission] = field(default_factory=dict)
    kinds: tuple[str, ...] = ()
    # False: metrics.k8s.io is served only while an APIService registers it.
    always_serves_metrics: bool = True
    # Large objects are handled in threads; virtual time has none.
    has_threads: bool = True
    # False: a binding lets every authenticated user do everything.  None: the user has not set it,
    # which differs from True only for a cluster that was stored without RBAC.
    rbac: bool | None = None
    # Service accounts of kube-system for programs that come with the cluster, and the rules of the
    # ClusterRole that each has.
    accounts: Mapping[str, tuple[Mapping[str, Any], ...]] = field(default_factory=dict)
    # Signs the tokens of the cluster's own programs (rbac/component_tokens.py).
    component_key: str = field(default="", repr=False)
    # The source of TOPOLOGY_PATH; None for a server outside a Podwire cluster.
    topology_events: TopologyEvents | None = None
    # The source of MAP_PATH, likewise.
    map_frames: MapFrames | None = None
    # Opens the journal of users' changes at its first use.  None: the journal is only in memory.
    open_journal: Callable[[], Journal] | None = None
    # Returns warnings about the parts of an object of a kind that the cluster's network ignores.
    not_emulated: Callable[[str, Object], tuple[str, ...]] = lambda kind, obj: ()
    # The objects of the pod network's system pod.  They give way to a user's, as do the
    # ``definitions`` and the roles and bindings of the ``accounts`` (registry/supplied.py).
    supplied: tuple[Mapping[str, Any], ...] = ()
