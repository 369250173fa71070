"""Reads the commands that remedies and undos print.

- ``command_lines`` finds the commands at the end of a remedy, and splits them into words.
- ``kubectl_calls`` reads kubectl's arguments.
- ``data_loss`` finds the claims, volumes and namespaces that a command would delete.
"""
