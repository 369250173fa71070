"""The text of ``kubectl describe``: a file for each group of kinds; ``table.py`` lists them."""
