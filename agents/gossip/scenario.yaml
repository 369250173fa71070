# The steps of `podwire demo`. Each creates objects (`apply`), runs podwire commands (`run`), waits for events of the
# daemons (`expect`), and runs more commands (`check`). The commands must work with the built-in kubectl.
#
# `expect` has only what the protocol guarantees. The events in `show` depend on timing, and are printed if they occur
# before the step ends. `match` has regular expressions for an event's fields. The event's own text is printed, or `say`
# once the newest events of `count` pairs of nodes match.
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
  - text: A link is cut; its ends advertise that, and packets take a detour
    run: [cut node-0 node-4]
    show:
      - match: {kind: note, node: 'node-[04]', peer: 'node-[04]', label: missed}
      - match: {kind: sent, node: 'node-[04]', label: ping-req, text: '.* node-[04]'}
      - match: {kind: sent, peer: 'node-[04]', label: ack, text: '.* of node-[04] .*'}
      - match: {kind: note, node: node-0, label: link update}
      - match: {kind: note, node: node-4, label: link update}
    expect:
      - match: {kind: route, node: node-0, peer: node-4, text: .* through .*}
      - match: {kind: route, node: node-4, peer: node-0, text: .* through .*}
  - text: 'A partial partition: one link joins the two halves, so packets need two relays'
    run:
      - cut node-0,node-1,node-3 node-4,node-5,node-6,node-7
      - cut node-2 node-4,node-5,node-7
    show:
      - match: {kind: note, node: node-0, label: link update, text: .* links .* are down}
      - match: {kind: note, node: node-2, label: link update, text: .* links .* are down}
      - match: {kind: route, node: node-0, peer: node-4, text: .* through node-2 and node-6}
    expect:
      - match: {kind: route, node: 'node-[013]', peer: 'node-[457]', text: .* through node-2 and node-6}
        count: 9
        say: node-0, node-1 and node-3 reach the other half through node-2 and node-6
      - match: {kind: route, node: 'node-[457]', peer: 'node-[013]', text: .* through node-6 and node-2}
        count: 9
        say: node-4, node-5 and node-7 reach the other half through node-6 and node-2
      - match: {kind: route, text: .* through .*}
        count: 30
        say: All 15 pairs of nodes without a link have a detour in both directions
    check: ['trace client web:80 --timeout 10']
  - text: The links are restored, and packets take the direct path again
    run: [heal]
    show:
      - match: {kind: note, label: link update, text: .* work again}
      - match: {kind: route, node: node-0, peer: node-4, via: node-4}
    expect:
      - match: {kind: route, text: .* directly}
        count: 56
        say: All packets take the direct path
  - text: A node dies; it is suspected first, and confirmations shorten its time to refute that
    run: [poweroff node-3]
    show:
      - match: {kind: sent, label: nack, text: .* node-3}
      - match: {kind: belief, peer: node-3, state: suspect, source: ''}
      - match: {kind: belief, peer: node-3, state: suspect, source: .+}
      - match: {kind: timer, peer: node-3, text: '.* suspicion raised by \S+'}
      - match: {kind: timer, peer: node-3, text: '.* suspicion raised by .*, .*'}
      - match: {kind: belief, peer: node-3, state: failed, source: ''}
    expect:
      - match: {kind: route, peer: node-3, via: ''}
        count: 7
        say: All 7 other nodes have removed their routes to node-3
  - text: The cluster is partitioned, and each side suspects the other
    run: ['cut node-0,node-1,node-2 node-4,node-5,node-6,node-7']
    show:
      - match: {kind: belief, node: 'node-[0-2]', peer: 'node-[4-7]', state: suspect}
      - match: {kind: belief, node: 'node-[4-7]', peer: 'node-[0-2]', state: suspect}
    expect:
      - match: {kind: belief, node: 'node-[0-2]', peer: 'node-[4-7]', state: failed}
      - match: {kind: belief, node: 'node-[4-7]', peer: 'node-[0-2]', state: failed}
  - text: The partition heals and node-3 restarts; nodes refute that they have failed
    run: [heal]
    show:
      - match: {kind: note, label: refuted}
    expect:
      - match: {kind: belief, state: alive}
        count: 56
        say: Each of the 8 nodes knows that all others are alive
      - match: {kind: route, text: .* directly}
        count: 56
        say: All packets take the direct path
    check: ['trace client web:80 --timeout 10']
