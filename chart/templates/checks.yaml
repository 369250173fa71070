{{- /* Rules that the values schema cannot express.  This file renders nothing. */}}
{{- /* The name becomes a Service's, and a pod's revision label adds 19 characters to it. */}}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,42}[a-z0-9])?$" .Release.Name) }}
{{- fail "the release name must start with a letter, and have at most 44 lowercase letters, digits and hyphens" }}
{{- end }}
{{- range $field := list "caSecret" "clientSecret" "userSecret" }}
{{- if and (get $.Values.etcd $field) (not $.Values.etcd.endpoints) }}
{{- fail (printf "etcd.%s needs etcd.endpoints" $field) }}
{{- end }}
{{- end }}
{{- $nodes := mul .Values.machines .Values.nodesPerMachine }}
{{- if and (eq .Values.network "weave") (gt $nodes 200) }}
{{- fail (printf "weave supports at most 200 nodes, not %d: use flannel, or fewer nodes" $nodes) }}
{{- end }}
{{- if and (gt $nodes 2000) (not .Values.clusterFile) }}
{{- fail (printf "the default address ranges fit 2000 nodes, not %d: install with a clusterFile that has larger ones (see docs/machines.md)" $nodes) }}
{{- end }}
{{- with .Values.clusterFile }}
{{- $file := fromYaml . }}
{{- if $file.Error }}
{{- fail "clusterFile must be the text of a cluster file: use --set-file clusterFile=FILE" }}
{{- end }}
{{- if hasKey $file "nodes" }}
{{- fail "clusterFile must not have the field nodes: set machines and nodesPerMachine instead" }}
{{- end }}
{{- end }}
