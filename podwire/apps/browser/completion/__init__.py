"""Tab completion for the page's terminal.

It runs outside the emulated cluster, and only reads: a session's replay does not depend on it.
"""

from podwire.apps.browser.completion.core import Completion, complete
from podwire.apps.browser.completion.layout import in_columns
from podwire.apps.browser.completion.lookups import Sources

__all__ = ["Completion", "Sources", "complete", "in_columns"]
