"""etcd's protobuf messages, generated from the .proto files beside this one.

To regenerate them, run these commands at the top of the repository::

    python -m grpc_tools.protoc -I. --python_out=. --mypy_out=. podwire/etcd/core/pb/*.proto
    sed -i -f etcd/core/pb/private_pool.sed etcd/core/pb/*_pb2.py
"""

from typing import Final

from google.protobuf.descriptor_pool import DescriptorPool

# Virtual time loads these messages into the test's process, where the application may register
# the same names (grpc.health.v1, etcdserverpb) in the default pool.
POOL: Final = DescriptorPool()
