"""Runs scripts under Pyodide in Node.js; the scripts here also run on CPython."""
