{{- /* The settings that define the cluster.  With others, the first machine would not start,
and a machine that returns keeps its nodes. */}}
{{- $name := printf "%s-cluster" .Release.Name }}
{{- $fixed := dict "network" .Values.network "clusterFile" .Values.clusterFile "etcd.endpoints" (join "," .Values.etcd.endpoints) }}
{{- $_ := int .Values.nodesPerMachine | toString | set $fixed "nodesPerMachine" }}
{{- /* A first machine that has rejected the cluster file has no cluster to lose. */}}
{{- $isRejected := false }}
{{- $first := lookup "v1" "Pod" .Release.Namespace (printf "%s-first-0" .Release.Name) }}
{{- range dig "status" "containerStatuses" list $first }}
{{- $exit := .state.terminated | default .lastState.terminated | default dict }}
{{- if and (not .ready) (eq (int $exit.exitCode) 2) (contains "/cluster.yaml: " (toString $exit.message)) }}
{{- $isRejected = true }}
{{- end }}
{{- end }}
{{- if not $isRejected }}
{{- range $key, $stored := (lookup "v1" "ConfigMap" .Release.Namespace $name).data }}
{{- if and (hasKey $fixed $key) (ne $stored (get $fixed $key)) }}
{{- fail (printf "%s cannot change in an existing cluster: pass the same value (or --reuse-values), or install another release" $key) }}
{{- end }}
{{- end }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "podwire.labels" (list . "first") | nindent 4 }}
data: {{- toYaml $fixed | nindent 2 }}
