# Makes protoc's output register its messages in this package's descriptor pool.
s/^from google.protobuf import descriptor_pool as _descriptor_pool/from podwire.etcd.core.pb import POOL as _POOL/
s/_descriptor_pool\.Default()/_POOL/
