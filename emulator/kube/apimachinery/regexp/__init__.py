"""Go's regular expressions, as schemas have them, matched in limited time (pure).

Python's own engine tries every way in which a pattern could match, which may take for ever, and
knows another syntax.  This one follows all ways at once, as Go's does, and counts its steps.
"""

from __future__ import annotations

from podwire.emulator.kube.apimachinery.regexp.program import Effort, TooCostlyError, search
from podwire.emulator.kube.apimachinery.regexp.syntax import RegexpError, parse

__all__ = ["Effort", "RegexpError", "TooCostlyError", "parse", "search"]
