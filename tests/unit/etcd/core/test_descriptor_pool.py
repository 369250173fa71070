"""Podwire's protobuf messages leave the default descriptor pool to the application."""

from __future__ import annotations

import importlib
import pkgutil

from google.protobuf import descriptor_pool

from podwire.etcd.core import pb


def test_every_generated_module_uses_the_private_pool() -> None:
    names = [each.name for each in pkgutil.iter_modules(pb.__path__)]
    pools = {importlib.import_module(f"{pb.__name__}.{name}").DESCRIPTOR.pool for name in names}
    assert pools == {pb.POOL}
    assert pb.POOL is not descriptor_pool.Default()
