"""Reads the commands that remedies and undos print.

- ``command_lines`` splits them into words.
- ``kubectl_calls`` reads kubectl's arguments.
- ``data_loss`` finds the claims, volumes and namespaces that a command would delete.
"""
