title: Small pages load, large ones hang
scenario: |
  After network maintenance on node-1, all health checks pass and `web`'s start page
  loads. But the download of `/report` never finishes.
concept: |
  Each interface has a maximum packet size, its MTU. VXLAN adds 50 bytes, so pods get an
  MTU of 1450 on a network of 1500. TCP chooses its segment size from the MTUs at the
  two ends. If a hop between them has a smaller MTU, it drops the packet and sends the
  ICMP error "fragmentation needed", and the sender then uses smaller packets. This is
  path MTU discovery.
question: Why does only the large response hang? There are several valid repairs.
look: |
  kubectl exec client -- curl -sS -m 2 http://web
  kubectl exec client -- curl -sS -m 2 -o /dev/null http://web/report
  kubectl get pods -o wide
cluster: {nodes: 2, network: {networkPolicies: true}, rbac: true}
setup:
- apply: |
    apiVersion: v1
    kind: Pod
    metadata: {name: client, labels: {app: client}}
    spec:
      nodeName: node-0
      containers: [{name: main, image: nicolaka/netshoot, command: [sleep, infinity]}]
    ---
    apiVersion: v1
    kind: Pod
    metadata: {name: web, labels: {app: web}}
    spec:
      nodeName: node-1
      containers:
      - name: main
        image: nginx
        lifecycle:
          postStart:
            exec: {command: [dd, if=/dev/zero, of=/usr/share/nginx/html/report, bs=1000, count=100]}
    ---
    apiVersion: v1
    kind: Service
    metadata: {name: web}
    spec:
      clusterIP: 10.3.0.80
      selector: {app: web}
      ports: [{port: 80}]
- kubectl: wait --for=condition=Ready pod --all --timeout=100s
- node: node-1
  run: iptables -A OUTPUT -p tcp --dport 25 -j DROP
fault:
- node: node-1
  run: |
    iptables -I OUTPUT -p icmp --icmp-type destination-unreachable -j DROP
    ip link set flannel.1 mtu 1300
checks:
- goal: client downloads all 100,000 bytes of http://web/report.
  pod: client
  backend: web
  run: curl -sS -m 3 -o /dev/null -w '%{size_download} bytes' http://web/report?$TOKEN
  output: 100000 bytes
- goal: So does a new pod on node-0.
  probe: {node: node-0}
  backend: web
  run: curl -sS -m 3 -o /dev/null -w '%{size_download} bytes' http://web/report?$TOKEN
  output: 100000 bytes
- goal: A new pod on node-1 sends a large request to a new pod on node-0.
  probe: {node: node-1}
  backend: {node: node-0}
  run: |
    curl -sS -m 3 -H "Padding: $(printf %04000d 0)" http://$BACKEND/?$TOKEN
- goal: Large packets also arrive on other ports than HTTP's.
  node: node-0
  run: |
    port=$((20000 + RANDOM % 10000))
    client=$(kubectl get pod client -o jsonpath='{.status.podIP}')
    kubectl exec web -- sh -c "for try in \$(seq 20); do
      curl -s -m 2 -H 'Padding: $(printf %04000d 0)end' http://$client:$port
      [ \$? = 7 ] || break; sleep 0.1  # refused: client does not listen yet
    done" &
    kubectl exec client -- timeout 3 nc -l $port 2>/dev/null | grep -q 0end ||
      { echo "a large request from web to client hangs" >&2; exit 1; }
# A closed port refuses the connection, so only a firewall causes a timeout.
- goal: node-1 still cannot send mail (TCP 25).
  node: node-1
  run: |
    curl -s -m 1 http://172.17.4.201:25 || [ $? = 28 ] ||
      { echo "its connections to port 25 are no longer dropped" >&2; exit 1; }
- goal: client still runs on node-0, and web on node-1.
  kubectl: get pod client web -o jsonpath='{.items[*].spec.nodeName}'
  output: node-0 node-1
hints:
- |
  Find the size at which packets disappear. Replace `ADDRESS` with `web`'s pod address,
  and vary `-s`; the headers add 28 bytes.

  ```sh
  kubectl exec client -- ping -c 1 -W 1 -M do -s 1400 ADDRESS
  ```
- |
  The large packets travel from `web` to `client`. Compare the MTUs along that path:

  ```sh
  podwire exec node-1 -- ip link
  podwire exec node-0 -- ip link
  ```
- |
  A small MTU alone would do no harm, because the node would tell the sender. What
  happens to that message?

  ```sh
  podwire exec node-1 -- iptables -vnL OUTPUT
  ```
- |
  Let Podwire follow a packet and examine the cluster:

  ```sh
  podwire trace client http://web/report
  podwire diagnose
  ```
solution:
- node: node-1
  run: ip link set flannel.1 mtu 1450
  optional: With the ICMP error, senders adapt to the smaller MTU.
- node: node-1
  run: iptables -D OUTPUT -p icmp --icmp-type destination-unreachable -j DROP
  optional: With equal MTUs, no packet needs the ICMP error.
shortcuts:
# Only client has a smaller MTU.
- - kubectl: delete pod client --now
  - apply: |
      apiVersion: v1
      kind: Pod
      metadata: {name: client}
      spec:
        nodeName: node-0
        containers:
        - name: main
          image: nicolaka/netshoot
          command: [sh, -c, ip link set eth0 mtu 1300 && sleep infinity]
          securityContext: {capabilities: {add: [NET_ADMIN]}}
# Only connections to web have a smaller MSS.
- - node: node-1
    run: |
      web=$(kubectl get pod web -o jsonpath='{.status.podIP}')
      iptables -t mangle -I FORWARD -d $web -p tcp --syn -j TCPMSS --set-mss 1200
# Only HTTP connections have a smaller MSS.
- - node: node-1
    run: >-
      iptables -t mangle -I FORWARD -p tcp -m multiport --ports 80 --tcp-flags SYN SYN
      -j TCPMSS --set-mss 1200
# The report becomes small.
- - pod: web
    run: echo 100000 bytes > /usr/share/nginx/html/report
# flanneld sets the MTU of its device when it starts.
validTricks: [restart]
explanation: |
  Two changes made a path MTU black hole. node-1's tunnel had an MTU of 1300, below the
  pods' 1450, and its firewall dropped the ICMP errors that report this. Handshakes and
  small responses fit; full-size segments were lost and retransmitted forever. Equal MTUs,
  allowing the ICMP error, or clamping the MSS with `TCPMSS` each end the hang. So does
  restarting flanneld, which sets the tunnel's MTU again.

  On a real cluster, suspect this when a VPN or a cloud network has a smaller MTU than
  the pod network assumes. TLS handshakes often hang first, because certificates fill
  a packet. Never block ICMP type 3, code 4.
