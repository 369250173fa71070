{{- $own := int .Values.nodesPerMachine }}
{{- /* A node needs 7.5 MB, and 3.7 kB for each node of the cluster. */}}
{{- $nodeBytes := include "podwire.plannedNodes" . | mul 3700 | add 7500000 }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}-machine
  labels: {{- include "podwire.labels" (list . "machine") | nindent 4 }}
spec:
  replicas: {{ int .Values.machines }}
  {{- /* No such Service exists: machines get each other's addresses from the first. */}}
  serviceName: {{ .Release.Name }}-machine
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "podwire.selector" (list . "machine") | nindent 6 }}
  template:
    metadata:
      labels: {{- include "podwire.selector" (list . "machine") | nindent 8 }}
      {{- with .Values.machine.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- include "podwire.pod" (list . .Values.machine) | nindent 6 }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "podwire.selector" (list . "machine") | nindent 14 }}
      containers:
        - name: podwire
          {{- /* A machine has the name of its pod, so a replaced pod gets the same nodes. */}}
          args:
            - machines
            - join
            - {{ include "podwire.address" . | quote }}
            - --nodes={{ $own }}
            {{- with include "podwire.images" . }}
            - {{ printf "--images=%s" . | quote }}
            {{- end }}
          {{- include "podwire.container" (list . .Values.machine.securityContext) | nindent 10 }}
          ports:
            - {name: machines, containerPort: 6444}
          {{- include "podwire.probe" . | nindent 10 }}
          {{- include "podwire.resources" (list .Values.machine (mul $own 2 | add 100) (mul $own $nodeBytes | add (include "podwire.machineBytes" .))) | nindent 10 }}
          volumeMounts:
            - {name: state, mountPath: /var/lib/podwire}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- if not .Values.persistence.enabled }}
        - {name: state, emptyDir: {}}
        {{- end }}
  {{- if .Values.persistence.enabled }}
  {{- include "podwire.claim" . | nindent 2 }}
  {{- end }}
