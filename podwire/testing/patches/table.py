"""Every attribute of the interpreter or of a library that Podwire replaces, and why.

A key is the dotted name of a module or class, a colon, and the names of attributes.  Documented
extension points (import and audit hooks, the log record factory) are not patches.  The one patch
that applies to the cluster instead of served code is in ``base/task_order.py``.

The table does not grow: ``Cluster.run`` is the answer to further differences from a process.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from podwire.emulator.base.cpython.tuning import TESTED_VERSIONS


class Library(NamedTuple):
    """The owner of some targets, and the versions with which their patches were tested."""

    name: str
    tested: str


PYTHON: Final = Library("Python", ", ".join("{}.{}".format(*each) for each in TESTED_VERSIONS))

_LOOKUPS: Final = "resolves the names of served code in its pod"
_CONNECTIONS: Final = "opens the connections of served code in its pod"
_LISTENS: Final = "opens the listeners of served code in its pod"
_READINESS: Final = "lets the event loop wait for the sockets of a pod"
_SOCKET_IO: Final = "waits in virtual time, and rejects sending on another pod's connection"
_THREADS: Final = "passes the pod and the simulation on to threads"
_POOLS: Final = "gives each pod separate thread pools"
_PAUSES: Final = "stops the threads of frozen and killed pods"
_CLOCKS: Final = "makes simulated code read the virtual clock"
_WAITS: Final = "lets virtual time advance while a thread waits"
_ENTROPY: Final = "derives randomness from the seed"
_CERTIFICATES: Final = "checks the dates of certificates by the virtual clock too"
_SHARED: Final = "makes a shared client replace the pooled connection of another pod"
_NATIVE: Final = "rejects a client whose C code would use the host's network"
_LOADING: Final = "checks the network calls of native code that is loaded later"
_CHILDREN: Final = "rejects a process, which would not be in the pod"
_ERRORS: Final = "reports the unhandled exceptions of served code"
_SIGNALS: Final = "keeps the signals of served code and of the test process apart"
_ACCOUNT: Final = "gives each pod its own in-cluster configuration"
_FILES: Final = "releases the files of a dead pod"
_VARIABLES: Final = "gives each pod its own environment variables"
_ACCESSES: Final = "finds the files and the other effects that the runs of a search share"
_HOLDINGS: Final = "releases what a crashed pod held, without running its code"
_CRASHES: Final = "keeps the code of a crashed pod from running"
_UNFINISHED: Final = "discards the unfinished writes of a crashed pod to a shared object"
_LOCALS: Final = "gives each pod its own thread-local state on the event loop"
_RESTARTS: Final = "lets an application start again after its pod restarts"

TABLE: Final[dict[Library, dict[str, str]]] = {
    PYTHON: {
        # While a serve block is open.
        "socket: getaddrinfo gethostbyname gethostbyname_ex gethostbyaddr gethostname": _LOOKUPS,
        "socket.socket: connect connect_ex _real_close getsockname getpeername": _CONNECTIONS,
        "socket.socket: __init__": "closes the Unix sockets of a crashed pod",
        "socket.socket: bind listen accept": _LISTENS,
        "socket.socket: getsockopt setsockopt": "keeps the options and the error of a pod's socket",
        "socket.socket: recv recv_into recvfrom recvfrom_into recvmsg shutdown": _WAITS,
        "socket.socket: send sendall sendmsg sendfile": _SOCKET_IO,
        "select: select poll": f"{_WAITS}, and {_PAUSES}",
        "select.epoll: poll": f"{_WAITS}, and {_PAUSES}",
        "select.kqueue: control": f"{_WAITS}, and {_PAUSES}",
        "ssl.SSLSocket: read do_handshake unwrap": _WAITS,
        "ssl.SSLSocket: send write": _SOCKET_IO,
        "asyncio.BaseEventLoop: getaddrinfo getnameinfo": _LOOKUPS,
        "asyncio.BaseEventLoop: create_connection start_tls": _CONNECTIONS,
        "asyncio.BaseEventLoop: sock_connect sock_recv sock_recv_into sock_sendall": _CONNECTIONS,
        "asyncio.BaseEventLoop: create_server create_datagram_endpoint": _LISTENS,
        "asyncio.BaseEventLoop: sock_accept connect_accepted_socket": _LISTENS,
        "asyncio.BaseEventLoop: add_reader add_writer remove_reader remove_writer": _READINESS,
        "asyncio.BaseEventLoop: set_default_executor run_in_executor": _POOLS,
        "asyncio.BaseEventLoop: _ready": "holds back the callbacks of frozen and killed pods",
        "asyncio.BaseEventLoop: _run_once": "makes sys.exit() end the container, not the test",
        "asyncio.BaseEventLoop: create_task call_exception_handler": _ERRORS,
        "asyncio.BaseEventLoop: subprocess_exec subprocess_shell": _CHILDREN,
        "asyncio.BaseEventLoop: connect_read_pipe connect_write_pipe "
        "sock_recvfrom sock_sendto": "reports what virtual time rejects",
        "asyncio.BaseEventLoop: _thread_id": "closes the event loop of a crashed thread",
        "asyncio.Lock: __setattr__": _HOLDINGS,
        "asyncio.Semaphore: acquire __aenter__ release": _HOLDINGS,
        "threading.Semaphore: acquire __enter__ release": _HOLDINGS,
        "threading.BoundedSemaphore: release": _HOLDINGS,
        "io.FileIO: write truncate": _CRASHES,
        "os: writev pwrite sendfile mknod": _CRASHES,
        "os: write mkfifo": f"{_CRASHES}; {_ACCESSES}",
        "logging.Handler: __init__": _CRASHES,
        "logging.handlers.BufferingHandler: emit": _UNFINISHED,
        "io.TextIOWrapper: write": _UNFINISHED,
        "io.BufferedWriter: write flush": _UNFINISHED,
        "io.BufferedRandom: write flush": _UNFINISHED,
        "sqlite3.Connection: execute executemany executescript": _UNFINISHED,
        "sqlite3.Connection: commit rollback close __exit__ blobopen": _UNFINISHED,
        "sqlite3.Cursor: execute executemany executescript": _UNFINISHED,
        "threading.local: __getattribute__ __setattr__ __delattr__": _LOCALS,
        "builtins.object: __class__": "disables the owners of a crashed pod's files at exit",
        "weakref.finalize: __init__": _CRASHES,
        "concurrent.futures.Future: add_done_callback": _CRASHES,
        "sys: unraisablehook": "hides the finalizers that a crashed thread does not run",
        "asyncio.Task: _log_destroy_pending": "abandons a killed task that ignores cancellation",
        "concurrent.futures.ThreadPoolExecutor: shutdown": _POOLS,
        "multiprocessing.pool.Pool: apply_async _map_async imap imap_unordered": _THREADS,
        "multiprocessing.process.BaseProcess: start": _CHILDREN,
        "importlib.machinery.ExtensionFileLoader: create_module": _LOADING,
        "ctypes.CDLL: __init__ __getattribute__ __getitem__": _LOADING,
        "types.FrameType: f_trace f_trace_opcodes": f"{_CRASHES}, with sys.settrace",
        "queue.Queue: get put": _PAUSES,
        "threading.Event: wait": _PAUSES,
        "_signal: signal getsignal": _SIGNALS,
        "signal: raise_signal pthread_kill alarm setitimer set_wakeup_fd siginterrupt": _SIGNALS,
        "os: kill": _SIGNALS,
        "asyncio.BaseEventLoop: add_signal_handler remove_signal_handler": _SIGNALS,
        "asyncio.BaseEventLoop: stop": "ends the container, not the test",
        "asyncio: all_tasks": "returns only the tasks of the caller's pod",
        "socketserver.BaseServer: handle_error": _ERRORS,
        "wsgiref.handlers.BaseHandler: log_exception": _ERRORS,
        "sqlite3: connect": "makes pods wait for each other's databases, and releases a dead pod's",
        "io: open": f"{_ACCOUNT}, and {_FILES}",
        "os: open": f"{_ACCOUNT}, and {_FILES}",
        "os: dup dup2 pipe pipe2 close": _FILES,
        "io.FileIO: close": _FILES,
        "io.FileIO: _dealloc_warn _finalizing": "prevents warnings about a crashed pod's files",
        "fcntl: flock lockf fcntl": "makes file locks exclude other pods, and end with their pod",
        "atexit: register unregister": "runs a pod's exit handlers when the pod exits",
        "os: stat": f"{_ACCOUNT}, and {_ACCESSES}",
        "os._Environ: __getitem__ __setitem__ __delitem__ __iter__ __len__": _VARIABLES,
        "subprocess.Popen: __init__": f"{_CHILDREN}, or hides the kubeconfig from it",
        "ssl.SSLContext: load_verify_locations": _ACCOUNT,
        # In the forks of a search.
        "os: lstat access": f"{_ACCOUNT}, and {_ACCESSES}",
        "_dbm: open": _ACCESSES,
        "_gdbm: open": _ACCESSES,
        # While a serve block or a simulation is open.
        "threading.Thread: start run": _THREADS,
        "concurrent.futures.ThreadPoolExecutor: submit": _THREADS,
        "concurrent.futures.process.ProcessPoolExecutor: submit": _CHILDREN,
        "time: sleep": f"{_WAITS}, and {_PAUSES}",
        "_thread.LockType: acquire __enter__": f"{_WAITS}, and {_HOLDINGS}",
        "_thread.RLock: acquire __enter__ _acquire_restore": f"{_WAITS}, and {_HOLDINGS}",
        "_thread.LockType: release __exit__": _HOLDINGS,
        "_thread.RLock: release __exit__": _HOLDINGS,
        "queue.SimpleQueue: get": f"{_WAITS}, and {_PAUSES}",
        "threading.Thread: join": f"{_WAITS}, and {_PAUSES}",
        # While a simulation is open.
        "time: time time_ns monotonic monotonic_ns perf_counter perf_counter_ns": _CLOCKS,
        "time: clock_gettime clock_gettime_ns gmtime localtime ctime asctime strftime": _CLOCKS,
        "_datetime.datetime: now utcnow": _CLOCKS,
        "uuid: _generate_time_safe _last_timestamp": _CLOCKS,
        "uuid: _last_timestamp_v6 _last_timestamp_v7 _last_counter_v7": _CLOCKS,
        "os: urandom": _ENTROPY,
        "random.Random: seed": _ENTROPY,
        "ssl.SSLContext: wrap_bio": _CERTIFICATES,
        "ssl.SSLObject: do_handshake": _CERTIFICATES,
        "multiprocessing.pool.Pool: _repopulate_pool": "rejects a pool that would stop the clock",
    },
    Library("aiohttp", "3.14"): {
        "aiohttp.AsyncResolver: resolve": f"{_LOOKUPS}, although aiodns is installed",
        "aiohttp.TCPConnector: _resolve_host": "keeps the DNS cache of a shared session to one pod",
        "aiohttp.connector.Connection: __init__": _HOLDINGS,
        "aiohttp.web.Server: request_handler": _ERRORS,
        "aiohttp.web.AppRunner: _shutdown_timeout": "lets requests finish after SIGTERM",
        "aiohttp.web.Application: _frozen": _RESTARTS,
        "aiohttp.web_app.CleanupContext: _exits": _RESTARTS,
    },
    Library("anyio", "4.16"): {
        "anyio.lowlevel.RunVar: _current_vars": _POOLS,
        "anyio.Semaphore: __aenter__ __aexit__": _HOLDINGS,
        "anyio._backends._asyncio.Lock: _owner_task": _HOLDINGS,
    },
    Library("trio", "0.35"): {"trio._core._thread_cache.ThreadCache: start_thread_soon": _POOLS},
    Library("uvloop", "0.24"): {"uvloop.Loop: __new__": "gives served code asyncio's event loop"},
    Library("httpx", "0.29"): {"httpx.AsyncHTTPTransport: _pool": "connects from a chosen pod"},
    Library("kubernetes", "37.0"): {
        "kubernetes.client.Configuration: set_default get_default_copy get_default": _ACCOUNT
    },
    Library("kubernetes_asyncio", "37.3"): {
        "kubernetes_asyncio.client.Configuration: set_default get_default_copy": _ACCOUNT,
        "kubernetes_asyncio.client.Configuration: get_default": _ACCOUNT,
    },
    # Without _SHARED, the socket's hook keeps the pods apart, but fails the request.
    Library("httpcore", "1.0"): {
        "httpcore._backends.sync.SyncStream: get_extra_info": _SHARED,
        "httpcore.ConnectionPool: _assign_requests_to_connections": _HOLDINGS,
        "httpcore.AsyncConnectionPool: _assign_requests_to_connections": _HOLDINGS,
    },
    Library("redis", "8.2"): {
        "redis.connection.AbstractConnection: connect": _SHARED,
        "redis.ConnectionPool: get_connection release": _HOLDINGS,
        "redis.BlockingConnectionPool: get_connection release": _HOLDINGS,
        "redis.asyncio.ConnectionPool: get_connection release": _HOLDINGS,
        "redis.asyncio.BlockingConnectionPool: get_connection": _HOLDINGS,
    },
    Library("urllib3", "2.8"): {
        "urllib3.connectionpool: is_connection_dropped": _SHARED,
        "urllib3.HTTPConnectionPool: _get_conn _put_conn": _HOLDINGS,
    },
    Library("aiodns", "3.5, 4.0"): {
        "aiodns.DNSResolver: getaddrinfo gethostbyname gethostbyaddr query query_dns": _NATIVE,
        "aiodns.DNSResolver: getnameinfo": _NATIVE,
    },
    Library("grpcio", "1.85, 1.86"): {
        "grpc._channel.Channel: __init__": _NATIVE,
        "grpc.aio._channel.Channel: __init__": _NATIVE,
    },
    Library("psycopg", "3.1, 3.2, 3.3"): {
        "psycopg.Connection: _get_connection_params": _NATIVE,
        "psycopg.AsyncConnection: _get_connection_params": _NATIVE,
    },
    Library("psycopg2", "2.9"): {"psycopg2: _connect": _NATIVE},
    Library("pytest", "6.2, 9.2"): {
        "pytest.FixtureDef: func cached_result": "moves fixtures onto the simulated event loop",
        "pytest.FixtureRequest: addfinalizer": "describes the cluster when a teardown fails",
        "pytest.Function: setup runtest": "runs a search in place of the test",
        "pytest.Item: _id _nodeid": "names the parts of a search that is spread over workers",
        "pytest.Session: exitstatus": "fails a run whose summary could not be written",
        "pytest.TempPathFactory: _basetemp": "gives each run of a search its own tmp_path",
        "pytest.TestReport: longrepr": "shows the traceback of the run that failed",
    },
    Library("pytest-xdist", "3.8"): {"argparse.Namespace: dist": "selects the scheduler loadgroup"},
    Library("pytest-kind", "22.11"): {"pytest_kind.KindCluster: __init__": "runs podwire kind"},
}

# The first major version that has a target; older ones need no patch for it.
ADDED_IN: Final = {
    "aiodns.DNSResolver: query_dns": 4,
    "kubernetes.client.Configuration: get_default": 37,
    "kubernetes_asyncio.client.Configuration: get_default": 37,
    "redis.connection.AbstractConnection: connect": 5,
}
# Importing their packages does not import these, and Podwire does not either.
DEFERRED_MODULES: Final = ("concurrent.futures.process", "multiprocessing.pool")
# Only macOS has kqueue, and it lacks the others.
HOST_SPECIFIC: Final = ("select.epoll: poll", "select.kqueue: control", "os: pipe2")


def split(key: str) -> list[str]:
    """Return the targets of a key, each with a single attribute."""
    owner, _, names = key.partition(": ")
    return [f"{owner}: {name}" for name in names.split()]


# The library and the reason of each target.
TARGETS: Final = {
    target: (library, reason)
    for library, rows in TABLE.items()
    for key, reason in rows.items()
    for target in split(key)
}
