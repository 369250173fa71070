"""The output of ``kubectl describe``, one module per group of kinds; ``table.py`` lists them."""
