# A webhook without a server, for the kinds that a real control plane writes when it starts.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: absent}
webhooks:
- name: absent.example.com
  admissionReviewVersions: [v1]
  sideEffects: None
  clientConfig: {service: {namespace: default, name: absent}}
  rules:
  - apiGroups: [rbac.authorization.k8s.io, apiextensions.k8s.io, apiregistration.k8s.io]
    apiVersions: ["*"]
    operations: ["*"]
    resources: ["*"]
