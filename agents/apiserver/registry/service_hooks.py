"""Write hooks of Services: cluster IPs, node ports, IPAddress objects and the DNS add-on."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.apiserver.registry import installed_dns
from podwire.agents.apiserver.registry.hooks import Hooks
from podwire.agents.apiserver.registry.ip_addresses import IpAddresses
from podwire.emulator.kube.apimachinery.kinds.core.service import KIND as SERVICE
from podwire.emulator.kube.apimachinery.options import DeleteOptions

if TYPE_CHECKING:
    from podwire.agents.apiserver.registry.objects import Objects
    from podwire.agents.apiserver.registry.services import Reservation, ServiceAddresses
    from podwire.agents.apiserver.storage.store import Written
    from podwire.emulator.kube.apimachinery.lifecycle import InvalidObjectError
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.status import StatusError


class ServiceHooks(Hooks):
    """Keeps the allocators and the IPAddress objects consistent with the stored Services."""

    def __init__(self, objects: Objects, addresses: ServiceAddresses) -> None:
        self._objects = objects
        self._addresses = addresses
        self.ip_addresses = IpAddresses(objects.cache, objects.store, objects.now, objects.rng)

    def validation_error(self, error: InvalidObjectError, *, dry_run: bool) -> StatusError:
        """Report allocation errors first, as upstream does."""
        return self._addresses.first_error(error, self.ip_addresses.is_taken, dry_run=dry_run)

    async def before_create(self, obj: Object, namespace: str) -> None:
        """Delete the cluster's DNS Service if the new Service replaces it."""
        place = (SERVICE, installed_dns.NAMESPACE, installed_dns.NAME)
        installed = self._objects.peek(*place)
        if installed is not None and installed_dns.is_replaced_by(installed, obj, namespace):
            installed_dns.inherit_address(installed, obj)
            await self._objects.delete(*place, DeleteOptions())
            # The new Service would be rejected until the watch has reported the deletion.
            await self._objects.cache.fresh()

    def reserve(self, new: Object, old: Object | None, dry_run: list[str] | None) -> Reservation:
        """Allocate the cluster IP and the node ports."""
        return self._addresses.reserve(new, old, self.ip_addresses.is_taken, dry_run)

    async def create_together(self, key: bytes, value: bytes, obj: Object) -> Written | None:
        """Store the Service together with its IPAddress."""
        return await self.ip_addresses.create_service(key, value, obj)

    async def after_update(self, old: Object, new: Object) -> None:
        """Update the IPAddress."""
        await self.ip_addresses.follow(old, new)

    async def after_remove(self, old: Object) -> None:
        """Release the cluster IP and the node ports."""
        self._addresses.release(old)
        await self.ip_addresses.follow(old, None)
