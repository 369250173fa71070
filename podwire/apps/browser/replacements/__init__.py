"""Replacements for the compiled libraries that Pyodide lacks; only ``boot.py`` installs them.

Each has only the part of its library that Podwire calls.  It gives the library's result, or raises
an error that names the browser.

``task_order.py`` fixes the order of tasks, and ``loop_clocks.py`` keeps the host's clocks out of a
run.  On a host, only the process of ``podwire learn replay`` has the replacements.
"""
