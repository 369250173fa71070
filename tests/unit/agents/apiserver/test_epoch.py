"""Resource versions keep increasing when etcd's data is replaced."""

import time

from podwire.agents.apiserver.storage.cache import PREFIX
from podwire.agents.apiserver.storage.epoch import Epoch
from podwire.agents.apiserver.storage.etcd_store import EtcdStore
from podwire.emulator.kube.client.meta import is_other_history
from podwire.etcd.client import EtcdClient
from tests.support.etcd.etcd_servers import memory_etcd

KEY = PREFIX + b"pods/default/a"


async def test_a_new_epoch_voids_earlier_versions_and_outlasts_the_process() -> None:
    epoch = Epoch()
    async with memory_etcd() as server, EtcdClient([server.endpoint]) as client:
        store = EtcdStore(client, time.monotonic, epoch)
        old = (await store.create(KEY, b"old")).revision
        epoch.history.replace("a test", logged=True)
        (stored,), listed = await store.load(PREFIX)
        assert stored.revision > old
        assert is_other_history(str(old), str(listed))
        assert (await store.replace(KEY, b"outdated", old)).current == stored
        assert not (await store.remove(KEY, old)).done
        written = await store.replace(KEY, b"new", stored.revision)
        assert written.done

        restarted = EtcdStore(client, time.monotonic)
        assert (await restarted.load(PREFIX))[1] == written.revision
        async with restarted.watch(KEY, KEY + b"\0", written.revision) as batches:
            assert await anext(batches) == ([(KEY, b"new", written.revision)], written.revision)


def test_an_invalid_or_earlier_stored_epoch_is_replaced() -> None:
    epoch = Epoch()
    assert epoch.adopt(b"2")
    assert not any(epoch.adopt(each) for each in (b"1", b"", b"-3", b"x", b"9" * 5000))
    assert epoch.number == 2


def test_clients_recognize_a_history_that_went_back_without_a_new_epoch() -> None:
    assert is_other_history("10", "9")
    assert not any(
        is_other_history(*each) for each in (("9", "9"), ("9", "10"), ("", "9"), ("b", "a"))
    )
