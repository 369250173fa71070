"""The commands, one module each, in folders by topic; ``table.py`` lists them."""
