"""Password hashes, JSON Web Tokens and self-signed certificates."""
