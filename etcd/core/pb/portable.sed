# Reduces protoc's output to its serialized descriptor, which every version of protobuf reads.
/^# NO CHECKED-IN/d
/^# Protobuf Python Version/d
/^from google.protobuf import descriptor as/,/^_sym_db = /c\
from podwire.etcd.core.pb import define_messages as _define_messages
s/^DESCRIPTOR = .*\.AddSerializedFile(/DESCRIPTOR = _define_messages(globals(), /
/^_globals = /,$d
