"""Keeps the modules of the user's project apart between containers, or reports their sharing.

For ``serve("shop.main:app")``, ``import_string`` imports the program into the container's
``table`` of modules.  Python has only one ``sys.modules``, and in real time the threads of several
pods use it concurrently, so its entries cannot be exchanged at a switch between pods.  While such a
block is open, ``separation`` instead puts a ``proxy`` there for each module of the project, which
forwards to the caller's copy.  ``project`` and ``libraries`` decide which modules those are.

An object that is passed to ``serve`` shares its modules with the test.  ``shared_state`` fails the
test if several runs of such a program share a variable that it changes.
"""
