"""etcd's command-line client."""
