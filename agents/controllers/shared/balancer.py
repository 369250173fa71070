"""MetalLB's configuration, for the controllers that allocate and announce addresses."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.kube.metallb.kinds import RESOURCES
from podwire.emulator.kube.metallb.model import Defaults
from podwire.emulator.kube.metallb.objects import read_config

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.metallb.model import Config


class BalancerConfig:
    """Follows the objects of those of MetalLB's kinds that the API server serves."""

    def __init__(self, context: ControllerContext, on_change: Callable[[], None]) -> None:
        settings = context.config
        self._defaults = Defaults.of(settings.balancer_pool.split(","), settings.balancer_mode)
        self._on_change = on_change
        self._config: Config | None = None
        served = context.kinds.all()
        self.informers = {each: context.kinds.objects(each) for each in RESOURCES if each in served}
        for informer in self.informers.values():
            informer.add_handler(self._changed)

    def _changed(self, event: str, old: Object | None, new: Object | None) -> None:
        if old is None or new is None or _meaning(old) != _meaning(new):
            self._config = None
            self._on_change()

    def current(self) -> Config:
        """Return the configuration."""
        if self._config is None:
            found = (obj for each in self.informers.values() for obj in each.lister.list())
            self._config = read_config(found, self._defaults)
        return self._config


def _meaning(obj: Object) -> tuple[object, object]:
    return obj.get("spec"), obj["metadata"].get("labels")
