"""The shell and the command-line tools of nodes and pods.

They work on one network namespace of the emulated kernel.
"""
