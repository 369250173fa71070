"""One run of a served program.

``instance`` identifies the pod to which running code belongs, and ``freezer`` holds back that
code's callbacks.  Both ``serving`` and the scheduler of ``simulation`` depend on them.
"""
