# By name: a manifest, changes to it (of which some are forbidden), a status, and field selectors
# that match the manifest.
ConfigMap:
  apiVersion: v1
  plural: configmaps
  fields: {data: {one: "1", two: "2"}}
  changes: [[data.one, changed], [data.three, "3"], [immutable, true]]
  wrong: [[data.one, 1], [data, []], [data.a b, x]]
Secret:
  apiVersion: v1
  plural: secrets
  fields: {data: {one: MQ==}}
  changes: [[data.one, Mg==], [stringData, {two: "2"}], [type, other]]
  wrong: [[data.one, "not base64"], [type, 1]]
  selectors: [type=Opaque]
Pod: &pod
  apiVersion: v1
  plural: pods
  weight: 3
  fields:
    spec: &podSpec
      containers: [{name: main, image: "web:1", resources: {requests: {cpu: 100m}}}]
  changes:
    - [spec.activeDeadlineSeconds, 100]
    - [spec.containers, [{name: main, image: "web:2", resources: {requests: {cpu: 100m}}}]]
    - [spec.hostname, other]
  wrong: [[spec.containers, {}], [spec.activeDeadlineSeconds, "1"], [spec.restartPolicy, Often]]
  status: {phase: Running, conditions: [{type: Ready, status: "True"}]}
  subresources: [status, binding, eviction, ephemeralcontainers, resize, log, exec]
  selectors: [status.phase!=Failed, spec.restartPolicy=Always]
BoundPod:
  <<: *pod
  kind: Pod
  fields: {spec: {<<: *podSpec, nodeName: nowhere}}
  selectors: [spec.nodeName=nowhere]
Deployment:
  apiVersion: apps/v1
  plural: deployments
  weight: 2
  fields:
    spec: &workload
      replicas: 2
      selector: {matchLabels: {app: web}}
      template:
        metadata: {labels: {app: web}}
        spec: {containers: [{name: main, image: "web:1"}]}
  changes: &workloadChanges
    - [spec.replicas, 3]
    - [spec.minReadySeconds, 5]
    - [spec.template.spec.containers, [{name: main, image: "web:2"}]]
  wrong: &workloadWrong
    [[spec.replicas, "3"], [spec.replicas, -1], [spec.replicas, 1.5], [spec.selector.matchLabels.app, b]]
  status: {replicas: 2, readyReplicas: 1}
  subresources: [status, scale]
StatefulSet:
  apiVersion: apps/v1
  plural: statefulsets
  fields: {spec: {<<: *workload, serviceName: web}}
  changes: *workloadChanges
  wrong: *workloadWrong
  status: {replicas: 2, readyReplicas: 1}
  subresources: [status, scale]
Job:
  apiVersion: batch/v1
  plural: jobs
  fields:
    spec: {template: {spec: {restartPolicy: Never, containers: [{name: main, image: "web:1"}]}}}
  changes: [[spec.parallelism, 2], [spec.suspend, true], [spec.completions, 3]]
  wrong: [[spec.parallelism, true], [spec.parallelism, -1]]
  status: {active: 1}
  subresources: [status]
  selectors: [status.successful=0]
Service:
  apiVersion: v1
  plural: services
  fields: {spec: {selector: {app: web}, ports: [{name: http, port: 80}]}}
  changes: [[spec.selector.app, other], [spec.sessionAffinity, ClientIP]]
  wrong: [[spec.ports, [{port: "80"}]], [spec.type, Other]]
  status:
    conditions:
      - {type: Seen, status: "True", reason: Seen, message: seen, lastTransitionTime: "2020-01-01T00:00:00Z"}
  subresources: [status]
  selectors: [spec.type=ClusterIP]
ServiceAccount:
  apiVersion: v1
  plural: serviceaccounts
  fields: {imagePullSecrets: [{name: one}]}
  changes: [[automountServiceAccountToken, false], [imagePullSecrets, [{name: two}]]]
  wrong: [[automountServiceAccountToken, "no"]]
  subresources: [token]
Namespace:
  apiVersion: v1
  plural: namespaces
  is_namespaced: false
  changes: [[spec.finalizers, []]]
  wrong: [[spec.finalizers, text]]
  status: {phase: Active, conditions: [{type: Seen, status: "True"}]}
  subresources: [status, finalize]
  selectors: [status.phase!=Other]
Node:
  apiVersion: v1
  plural: nodes
  is_namespaced: false
  fields: {spec: {providerID: one}}
  changes: [[spec.unschedulable, true], [spec.taints, [{key: a, effect: NoSchedule}]], [spec.providerID, two]]
  wrong: [[spec.unschedulable, 1], [spec.podCIDR, junk]]
  status: {capacity: {cpu: "2"}}
  subresources: [status]
Role:
  apiVersion: rbac.authorization.k8s.io/v1
  plural: roles
  fields: {rules: [{apiGroups: [""], resources: [pods], verbs: [get]}]}
  changes: [[rules, [{apiGroups: [""], resources: [secrets], verbs: [list]}]]]
  wrong: [[rules, [{verbs: [get]}]], [rules, text]]
Lease:
  apiVersion: coordination.k8s.io/v1
  plural: leases
  fields: {spec: {holderIdentity: one, leaseDurationSeconds: 10}}
  changes: [[spec.holderIdentity, two], [spec.leaseTransitions, 1]]
  wrong: [[spec.leaseDurationSeconds, 0], [spec.renewTime, yesterday]]
PodDisruptionBudget:
  apiVersion: policy/v1
  plural: poddisruptionbudgets
  fields: {spec: {minAvailable: 1, selector: {matchLabels: {case: $TAG}}}}
  changes: [[spec.minAvailable, 50%], [spec.unhealthyPodEvictionPolicy, AlwaysAllow]]
  wrong: [[spec.maxUnavailable, 1], [spec.minAvailable, true]]
  status: {observedGeneration: 1, disruptionsAllowed: 1, currentHealthy: 2, desiredHealthy: 1, expectedPods: 3}
  subresources: [status]
CertificateSigningRequest:
  apiVersion: certificates.k8s.io/v1
  plural: certificatesigningrequests
  is_namespaced: false
  fields: {spec: {signerName: example.com/signer, usages: [client auth], request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlHTE1EOENBUUF3RERFS01BZ0dBMVVFQXd3QllUQXFNQVVHQXl0bGNBTWhBSGtvV1B4QWphNlc5clRLMlI2Ugp0TmRpSjNNcHcwMkhzUUNVZGpFUmhwdVNvQUF3QlFZREsyVndBMEVBak15M1o2cFkxMFJTV1czSG0xSHNjRExFCk5qVkJRVTZ6RlNrSk9qVWZTa0dlUXp1Nm1oRXBNbW5pVXNmZTRvSzIycFlPM0lacHc0VUFwdURTSUU3ZkNRPT0KLS0tLS1FTkQgQ0VSVElGSUNBVEUgUkVRVUVTVC0tLS0tCg==}}
  changes: [[spec.expirationSeconds, 3600]]
  wrong: [[spec.usages, text]]
  status: {conditions: [{type: Failed, status: "True", reason: Broken}]}
  subresources: [status, approval]
  selectors: [spec.signerName=example.com/signer]
Widget: &widget
  apiVersion: example.com/v1
  plural: widgets
  weight: 2
  fields: {spec: {shards: 2, replicas: 7, color: red}}
  changes: [[spec.shards, 3], [spec.size, large], [spec.replicas, 8]]
  wrong: [[spec.shards, "3"], [spec.shards, -1], [spec.size, huge]]
  status: {running: 2, selector: app=web}
  subresources: [status, scale]
  selectors: [spec.color=red, spec.color!=blue]
WidgetV2:
  <<: *widget
  kind: Widget
  apiVersion: example.com/v2
  weight: 1
Note:
  apiVersion: example.com/v1
  plural: notes
  fields: {spec: {text: one}}
  changes: [[spec.text, two], [status, {seen: true}], [extra, {a: [1]}]]
  wrong: [[spec, text]]
Zone:
  apiVersion: example.com/v1
  plural: zones
  is_namespaced: false
  fields: {spec: {text: one}}
  changes: [[spec.text, two]]
  wrong: [[spec, text]]
  status: {seen: true}
  subresources: [status]
