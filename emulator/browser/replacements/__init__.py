"""Replacements for the compiled libraries that Pyodide lacks; only ``boot.py`` installs them.

Each has only the part of its library that Podwire calls.  It gives the library's result, or raises
an error that names the browser.
"""
