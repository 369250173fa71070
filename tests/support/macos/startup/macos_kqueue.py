"""``select.kqueue``, as far as ``selectors`` uses it, on top of epoll."""

import select
from collections import namedtuple

READ, WRITE, ADD, DELETE = -1, -2, 1, 2
_EVENTS = {READ: select.EPOLLIN, WRITE: select.EPOLLOUT}
_ENDED = select.EPOLLHUP | select.EPOLLERR
_epoll = select.epoll

Event = namedtuple("Event", "ident filter flags", defaults=(READ, ADD))


class Kqueue:
    def __init__(self):
        self._real = _epoll()
        self._masks = {}
        self.fileno, self.close = self._real.fileno, self._real.close

    def control(self, changes, most, timeout=None, /):
        for change in changes or ():
            self._apply(change)
        return [
            Event(descriptor, kind)
            for descriptor, events in (self._real.poll(timeout, most) if most else ())
            for kind, bit in _EVENTS.items()
            if self._masks.get(descriptor, 0) & bit and events & (bit | _ENDED)
        ]

    def _apply(self, change):
        before, bit = self._masks.pop(change.ident, 0), _EVENTS[change.filter]
        mask = before | bit if change.flags == ADD else before & ~bit
        if not mask:
            self._real.unregister(change.ident)
            return
        (self._real.modify if before else self._real.register)(change.ident, mask)
        self._masks[change.ident] = mask


def install() -> None:
    vars(select).update(kqueue=Kqueue, kevent=Event, KQ_EV_ADD=ADD, KQ_EV_DELETE=DELETE)
    vars(select).update(KQ_FILTER_READ=READ, KQ_FILTER_WRITE=WRITE)
