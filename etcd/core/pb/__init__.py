"""etcd's protobuf messages, generated from the .proto files beside this one.

To regenerate them, run these commands at the top of the repository::

    python -m grpc_tools.protoc -I. --python_out=. --mypy_out=. podwire/etcd/core/pb/*.proto
    sed -i -f etcd/core/pb/portable.sed etcd/core/pb/*_pb2.py

The second command replaces protoc's code by a call of ``define_messages``.  That code rejects any
runtime older than the generator, and the pure Python runtime lets it fill the default pool.
"""

from typing import Any, Final

from google.protobuf import reflection
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message import Message

# Virtual time loads these messages into the test's process, where the application may register
# the same names (grpc.health.v1, etcdserverpb) in the default pool.
POOL: Final = DescriptorPool()
# The classes of the imported modules, by their full protobuf names.
MESSAGES: Final[dict[str, type[Message]]] = {}
# The methods whose requests or responses are streams; protobuf 4's descriptors do not report that.
CLIENT_STREAMS: Final = frozenset(
    ("/etcdserverpb.Watch/Watch", "/etcdserverpb.Lease/LeaseKeepAlive")
)
SERVER_STREAMS: Final = CLIENT_STREAMS | {
    "/etcdserverpb.Maintenance/Snapshot",
    "/grpc.health.v1.Health/Watch",
    "/v3electionpb.Election/Observe",
}


class Enum:
    """A top-level enum, with the part of protoc's interface that etcd uses.

    protobuf's class for this is internal, so any of its releases may change it.
    """

    ValueType: Final = int

    def __init__(self, descriptor: Any) -> None:
        self.DESCRIPTOR = descriptor

    def Name(self, number: int) -> str:  # noqa: N802
        """Return the name of a value; raise ValueError if the enum has no such value."""
        if number not in self.DESCRIPTOR.values_by_number:
            raise ValueError(f"the enum {self.DESCRIPTOR.name} has no value {number}")
        return str(self.DESCRIPTOR.values_by_number[number].name)


def define_messages(module: dict[str, Any], serialized: bytes) -> Any:
    """Add a file's top-level messages and enums to a module's globals; return its descriptor."""
    # The runtime in C has separate classes of the same shape, which the type stubs lack.
    pool: Any = POOL
    metaclass: Any = vars(reflection)["GeneratedProtocolMessageType"]
    file = pool.AddSerializedFile(serialized)
    for name, enum in file.enum_types_by_name.items():
        module[name] = Enum(enum)
        module.update({value.name: value.number for value in enum.values})
    for name, descriptor in file.message_types_by_name.items():
        attributes = {"DESCRIPTOR": descriptor, "__module__": module["__name__"]}
        module[name] = MESSAGES[descriptor.full_name] = metaclass(name, (Message,), attributes)
    return file


def methods_of(*modules: Any) -> dict[str, Any]:
    """Return the descriptors of the generated modules' methods, by their gRPC paths."""
    methods: dict[str, Any] = {}
    for module in modules:
        for service in module.DESCRIPTOR.services_by_name.values():
            methods |= {f"/{service.full_name}/{each.name}": each for each in service.methods}
    return methods
