network: {type: calico, ipipMode: CrossSubnet}
etcd:
  endpoints: [https://127.0.0.1:2379]
  user: podwire
  password: pa55word
  cacert: /etc/etcd/ca.crt
  cert: /etc/etcd/client.crt
  key: /etc/etcd/client.key
