"""The only way in which Podwire changes the interpreter or a library for a user's tests.

``table`` lists each target with its reason and tested versions.  ``installer`` replaces only those
targets, and raises if one is missing.  The hooks are next to the features that need them.
``class_methods`` finds the methods that were bound before their class was patched, and
``new_objects`` lets such a scan skip the objects that an earlier one has seen.
"""
