"""Ends another thread, for which Python has no public function."""

from __future__ import annotations

import ctypes


def request_exit(thread_id: int, error: type[BaseException] = SystemExit) -> None:
    """Raise an exception in a thread when it next runs Python code."""
    exception = ctypes.py_object(error)
    ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(thread_id), exception)
