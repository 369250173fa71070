{{- $etcd := .Values.etcd }}
{{- $nodes := include "podwire.plannedNodes" . | int }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}-first
  labels: {{- include "podwire.labels" (list . "first") | nindent 4 }}
spec:
  replicas: 1
  serviceName: {{ .Release.Name }}
  {{- /* With OrderedReady, an upgrade could not replace a pod that never became ready. */}}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "podwire.selector" (list . "first") | nindent 6 }}
  template:
    metadata:
      labels: {{- include "podwire.selector" (list . "first") | nindent 8 }}
      {{- /* A corrected cluster file replaces the pod, instead of waiting for its back-off. */}}
      {{- $checksum := dict "podwire.dev/cluster-file" (sha256sum .Values.clusterFile) }}
      annotations: {{ merge $checksum .Values.first.podAnnotations | toJson }}
    spec:
      {{- include "podwire.pod" (list . .Values.first) | nindent 6 }}
      containers:
        - name: podwire
          args:
            - up
            {{- if .Values.clusterFile }}
            - /etc/podwire/cluster/cluster.yaml
            {{- end }}
            - --nodes=0
            {{- /* Both IP families, and not only the pod's address: kubectl port-forward connects to loopback. */}}
            - --listen=[::]
            {{- with .Values.network }}
            - --network={{ . }}
            {{- end }}
            {{- with $etcd.endpoints }}
            - {{ printf "--etcd-endpoints=%s" (join "," .) | quote }}
            {{- end }}
            {{- if $etcd.caSecret }}
            - --cacert=/etc/podwire/etcd-ca/ca.crt
            {{- end }}
            {{- if $etcd.clientSecret }}
            - --cert=/etc/podwire/etcd-client/tls.crt
            - --key=/etc/podwire/etcd-client/tls.key
            {{- end }}
            {{- if $etcd.userSecret }}
            - --user=$(ETCD_USER)
            {{- end }}
          {{- include "podwire.container" (list . dict) | nindent 10 }}
            {{- with $etcd.userSecret }}
            - name: ETCD_USER
              valueFrom:
                secretKeyRef: {name: {{ quote . }}, key: username}
            - name: PODWIRE_ETCD_PASSWORD
              valueFrom:
                secretKeyRef: {name: {{ quote . }}, key: password}
            {{- end }}
          ports:
            - {name: machines, containerPort: 6444}
          {{- include "podwire.probe" . | nindent 10 }}
          {{- include "podwire.resources" (list .Values.first (div $nodes 20 | add 200) (mul $nodes 200000 | add 300000000)) | nindent 10 }}
          volumeMounts:
            - {name: state, mountPath: /var/lib/podwire}
            - {name: tmp, mountPath: /tmp}
            {{- if .Values.clusterFile }}
            - {name: cluster, mountPath: /etc/podwire/cluster, readOnly: true}
            {{- end }}
            {{- if $etcd.caSecret }}
            - {name: etcd-ca, mountPath: /etc/podwire/etcd-ca, readOnly: true}
            {{- end }}
            {{- if $etcd.clientSecret }}
            - {name: etcd-client, mountPath: /etc/podwire/etcd-client, readOnly: true}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- if not .Values.persistence.enabled }}
        - {name: state, emptyDir: {}}
        {{- end }}
        {{- if .Values.clusterFile }}
        - name: cluster
          configMap:
            name: {{ .Release.Name }}-cluster
            items: [{key: clusterFile, path: cluster.yaml}]
        {{- end }}
        {{- with $etcd.caSecret }}
        - name: etcd-ca
          secret:
            secretName: {{ quote . }}
            items: [{key: ca.crt, path: ca.crt}]
        {{- end }}
        {{- with $etcd.clientSecret }}
        - name: etcd-client
          secret: {secretName: {{ quote . }}, defaultMode: 288} # 0440
        {{- end }}
  {{- if .Values.persistence.enabled }}
  {{- include "podwire.claim" . | nindent 2 }}
  {{- end }}
