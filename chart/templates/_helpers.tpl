{{/* The labels that select the pods of one component.  Takes (list $ COMPONENT). */}}
{{- define "podwire.selector" -}}
app.kubernetes.io/name: podwire
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* The labels of an object.  Takes (list $ COMPONENT). */}}
{{- define "podwire.labels" -}}
{{- $root := first . -}}
{{ include "podwire.selector" . }}
app.kubernetes.io/version: {{ $root.Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ $root.Release.Service }}
helm.sh/chart: {{ $root.Chart.Name }}-{{ $root.Chart.Version | replace "+" "_" }}
{{- end }}

{{- define "podwire.secret" -}}
{{ .Values.existingSecret | default (printf "%s-token" .Release.Name) }}
{{- end }}

{{/* The name of the emulated cluster. */}}
{{- define "podwire.cluster" -}}
{{ (fromYaml .Values.clusterFile).name | default "podwire" }}
{{- end }}

{{/* The image settings that each machine must allow itself, as JSON; empty if there are none. */}}
{{- define "podwire.images" -}}
{{- $images := (fromYaml .Values.clusterFile).images -}}
{{- if and (kindIs "map" $images) (or $images.hostPaths (ne (toString ($images.source | default "built-in")) "built-in")) -}}
{{ pick $images "source" "hostPaths" | toJson }}
{{- end -}}
{{- end }}

{{/* The first machine's address for the other pods. */}}
{{- define "podwire.address" -}}
{{ .Release.Name }}:{{ .Values.service.port | int }}
{{- end }}

{{/* What all pods have in common.  Takes (list $ POD-VALUES). */}}
{{- define "podwire.pod" -}}
{{- $values := (first .).Values -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- /* The pause container becomes process 1, and reaps orphans. */}}
shareProcessNamespace: true
securityContext:
  runAsNonRoot: true
  seccompProfile: {type: RuntimeDefault}
  {{- with $values.runAsUser }}
  runAsUser: {{ int . }}
  runAsGroup: {{ int . }}
  fsGroup: {{ int . }}
  {{- end }}
  {{- /* Otherwise each mount makes the private keys readable by the group. */}}
  fsGroupChangePolicy: OnRootMismatch
{{- with $values.imagePullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- range $field := list "nodeSelector" "tolerations" "affinity" }}
{{- with get (last $) $field }}
{{ $field }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{/*
What all containers have in common.  Takes (list $ SECURITY-CONTEXT), whose fields replace the
restricted ones.  It ends within the list `env`.
*/}}
{{- define "podwire.container" -}}
{{- $security := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) -}}
{{- range $field, $value := last . }}{{ $_ := set $security $field $value }}{{ end -}}
{{- with first . -}}
{{- $tag := .Values.image.tag -}}
image: {{ printf "%s:%v" .Values.image.repository (kindIs "string" $tag | ternary $tag (int64 $tag)) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext: {{ toJson $security }}
env:
  - {name: HOME, value: /var/lib/podwire}
  {{- /* A subdirectory, because the root of a volume belongs to root. */}}
  - {name: PODWIRE_HOME, value: /var/lib/podwire/clusters}
  - name: PODWIRE_TOKEN
    valueFrom:
      secretKeyRef: {name: {{ include "podwire.secret" . | quote }}, key: token}
{{- end }}
{{- end }}

{{/* The volume `state` of each pod of a StatefulSet. */}}
{{- define "podwire.claim" -}}
volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      name: state
    spec:
      accessModes: [ReadWriteOnce]
      {{- with .Values.persistence.storageClass }}
      storageClassName: {{ quote . }}
      {{- end }}
      resources:
        requests: {storage: {{ .Values.persistence.size }}}
{{- end }}

{{/* After its first success, the check takes 20 s on purpose, so that it runs rarely. */}}
{{- define "podwire.probe" -}}
readinessProbe:
  exec:
    command: [python3, -m, podwire.healthcheck]
  periodSeconds: 2
  timeoutSeconds: 40
{{- end }}

{{/*
A container's resources.  Takes (list POD-VALUES MILLICORES BYTES).  A limit without a request is
also the request, as usual in Kubernetes.
*/}}
{{- define "podwire.resources" -}}
{{- $given := deepCopy (first .).resources -}}
{{- $requests := dict "cpu" (printf "%dm" (index . 1)) "memory" (printf "%dM" (div (last .) 1000000)) -}}
{{- range $name, $_ := $given.limits }}{{ $_ := unset $requests $name }}{{ end -}}
resources: {{ mergeOverwrite (dict "requests" $requests) $given | toJson }}
{{- end }}

{{/*
The size for which memory is requested: the number of nodes, rounded up to a multiple of 1,000.
Without the rounding, each added machine would change all pods and restart them.
*/}}
{{- define "podwire.plannedNodes" -}}
{{ div (mul .Values.machines .Values.nodesPerMachine | max 1 | add 999) 1000 | mul 1000 }}
{{- end }}

{{/* The memory of a machine without its nodes: 200 MB, and 25 kB for each node of the cluster. */}}
{{- define "podwire.machineBytes" -}}
{{ include "podwire.plannedNodes" . | mul 25000 | add 200000000 }}
{{- end }}
