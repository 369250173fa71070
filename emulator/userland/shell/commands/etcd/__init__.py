"""etcd's client."""
