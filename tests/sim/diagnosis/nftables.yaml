kubeProxy:
  mode: nftables
