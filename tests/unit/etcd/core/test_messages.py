"""What differs between versions of protobuf; tests/lowest also runs this with the oldest one."""

from __future__ import annotations

import importlib
import json
import pickle
import pkgutil

import pytest
from google.protobuf import descriptor_pool
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from podwire.etcd.core import pb
from podwire.etcd.core.encoding import gojson, jsonpb
from podwire.etcd.core.pb import kv_pb2, rpc_pb2
from podwire.etcd.server.json_api import METHODS

MODULES = [
    importlib.import_module(f"{pb.__name__}.{each.name}")
    for each in pkgutil.iter_modules(pb.__path__)
]


def test_the_default_pool_is_left_to_the_application() -> None:
    assert {module.DESCRIPTOR.pool for module in MODULES} == {pb.POOL}
    for module in MODULES:
        with pytest.raises(KeyError):
            descriptor_pool.Default().FindFileByName(module.DESCRIPTOR.name)


def test_the_listed_streams_are_those_of_the_proto_files() -> None:
    declared = {}
    for module in MODULES:
        file = FileDescriptorProto.FromString(module.DESCRIPTOR.serialized_pb)
        for service in file.service:
            declared |= {f"/{file.package}.{service.name}/{x.name}": x for x in service.method}
    assert declared.keys() == pb.methods_of(*MODULES).keys()
    assert {path for path, x in declared.items() if x.client_streaming} == pb.CLIENT_STREAMS
    assert {path for path, x in declared.items() if x.server_streaming} == pb.SERVER_STREAMS


def test_modules_have_their_enums_and_picklable_messages() -> None:
    assert rpc_pb2.AlarmType.Name(rpc_pb2.NOSPACE) == "NOSPACE"
    response = rpc_pb2.WatchResponse(events=[kv_pb2.Event(type=kv_pb2.Event.DELETE)])
    restored = pickle.loads(pickle.dumps(response))
    assert restored == response
    assert type(restored.events[0]) is kv_pb2.Event


@pytest.mark.parametrize(
    ("path", "document"),
    [
        ("KV/Txn", {"success": [{"request_put": {"key": "aw==", "lease": "7"}}]}),
        ("Watch/Watch", {"create_request": {"filters": ["NODELETE"], "prev_kv": True}}),
    ],
)
def test_a_json_request_with_repeated_fields_round_trips(path: str, document: object) -> None:
    request = METHODS[f"/etcdserverpb.{path}"].request()
    jsonpb.fill(request, gojson.parse_document(json.dumps(document).encode()))
    assert json.loads(jsonpb.message_text(request)) == document
