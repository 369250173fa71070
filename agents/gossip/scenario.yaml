# The steps of `podwire demo`. Each creates objects (`apply`), runs podwire commands (`run`), waits for events of the
# daemons (`expect`), and runs more commands (`check`). The commands must work with the built-in kubectl. `match` has
# regular expressions for an event's fields. The event's own text is printed, or `say` once the newest events of `count`
# pairs of nodes match.
nodes: 7
steps:
  - text: A node joins, and the update spreads from member to member
    run: [nodes add]
    expect:
      - match: {kind: belief, peer: node-7, state: alive}
      - match: {kind: route, node: 'node-[0-6]', peer: node-7, via: node-7}
        count: 7
        say: All 7 other nodes know node-7, and have a route to its pods
  - text: A client on node-0 keeps sending requests to a server on node-4
    apply: |
      apiVersion: v1
      kind: Service
      metadata: {name: shop}
      spec: {selector: {app: web}, ports: [{port: 80}]}
      ---
      apiVersion: v1
      kind: Pod
      metadata: {name: web, labels: {app: web}}
      spec: {nodeName: node-4, containers: [{name: web, image: nginx}]}
      ---
      apiVersion: v1
      kind: Pod
      metadata: {name: client}
      spec:
        nodeName: node-0
        containers:
        - name: client
          image: curlimages/curl
          command: [sh, -c, 'while true; do curl -sI -m 0.5 $SHOP_SERVICE_HOST; sleep 0.2; done']
    run:
      - kubectl wait --for=condition=Ready pod/web pod/client
  - text: A link is cut; indirect probes find a relay, and packets take a detour
    run: [cut node-0 node-4]
    expect:
      - match: {kind: note, node: node-0, peer: node-4, label: missed}
      - match: {kind: sent, node: node-0, label: ping-req, text: .* node-4}
      - match: {kind: sent, peer: node-0, label: ack, text: .* of node-4 .*}
      - match: {kind: route, node: node-0, peer: node-4, text: .* through .*}
      - match: {kind: route, node: node-4, peer: node-0, text: .* through .*}
    check: ['trace client web:80 --timeout 10']
  - text: The link is restored, and packets take the direct path again
    run: [heal]
    expect:
      - match: {kind: route, node: node-0, peer: node-4, via: node-4}
      - match: {kind: route, node: node-4, peer: node-0, via: node-0}
  - text: A node dies; it is suspected first, and confirmations shorten its time to refute that
    run: [poweroff node-3]
    expect:
      - match: {kind: sent, label: nack, text: .* node-3}
      - match: {kind: belief, peer: node-3, state: suspect, source: ''}
      - match: {kind: belief, peer: node-3, state: suspect, source: .+}
      - match: {kind: timer, peer: node-3, text: '.* suspicion raised by \S+'}
      - match: {kind: timer, peer: node-3, text: '.* suspicion raised by .*, .*'}
      - match: {kind: belief, peer: node-3, state: failed, source: ''}
      - match: {kind: route, peer: node-3, via: ''}
        count: 7
        say: All 7 other nodes have removed their routes to node-3
  - text: The cluster is partitioned, and each side suspects the other
    run: ['cut node-0,node-1,node-2 node-4,node-5,node-6,node-7']
    expect:
      - match: {kind: belief, node: 'node-[0-2]', peer: 'node-[4-7]', state: suspect}
      - match: {kind: belief, node: 'node-[4-7]', peer: 'node-[0-2]', state: suspect}
      - match: {kind: belief, node: 'node-[0-2]', peer: 'node-[4-7]', state: failed}
      - match: {kind: belief, node: 'node-[4-7]', peer: 'node-[0-2]', state: failed}
  - text: The partition heals and node-3 restarts; nodes refute that they have failed
    run: [heal]
    expect:
      - match: {kind: note, label: refuted}
      - match: {kind: belief, state: alive}
        count: 56
        say: Each of the 8 nodes knows that all others are alive
      - match: {kind: route, text: .* directly}
        count: 56
        say: All packets take the direct path
    check: ['trace client web:80 --timeout 10']
