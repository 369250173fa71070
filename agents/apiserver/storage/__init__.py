"""Storage: the interface to etcd, the watch cache, and list selection and paging."""
