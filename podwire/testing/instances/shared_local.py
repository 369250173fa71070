"""The base class of Podwire's own thread-local state."""

from __future__ import annotations

import threading


class SharedLocal(threading.local):
    """State of a thread, whichever pod runs in it; ``serving.thread_locals`` does not apply."""

    __getattribute__ = threading.local.__getattribute__
    __setattr__ = threading.local.__setattr__
    __delattr__ = threading.local.__delattr__
