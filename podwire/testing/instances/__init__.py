"""One run of a served program.

``instance`` identifies the pod to which running code belongs, and ``freezer`` holds back that
code's callbacks.  After a crash, ``remains`` disables its finalizers, except those that
``ownership`` attributes to other code, ``thread_exit`` ends its threads, and ``holdings`` releases
its locks.  Both ``serving`` and the scheduler of ``simulation`` depend on them.
``object_search`` finds the objects that code can reach.
``errors`` records its failures, and ``verdict`` decides which fail the test.  ``imports`` tells
the imports of its own modules from those that the whole process shares.

The tasks of a crashed program are never resumed, and its threads unwind without executing an
instruction.  ``native_locks`` releases the locks of native libraries that they hold.
"""
