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
{{- if regexMatch "@|:[^/]*$" .Values.image.repository }}
{{- fail "image.repository must not have a tag or digest: set image.tag" }}
{{- end }}
{{- if and .Values.service.nodePort (eq .Values.service.type "ClusterIP") }}
{{- fail "service.nodePort needs the service.type NodePort or LoadBalancer" }}
{{- end }}

{{- $file := fromYaml .Values.clusterFile }}
{{- if $file.Error }}
{{- fail "clusterFile must be the text of a cluster file: use --set-file clusterFile=FILE" }}
{{- end }}
{{- if hasKey $file "nodes" }}
{{- fail "clusterFile must not have the field nodes: set machines and nodesPerMachine instead" }}
{{- end }}
{{- if $file.topology }}
{{- fail "clusterFile has the field topology, but a graph on many machines is not emulated" }}
{{- end }}
{{- range $field, $value := $file }}
{{- if and $value (has $field (list "racks" "spines" "routers" "links")) }}
{{- fail (printf "clusterFile has the field %s, but routers on many machines are not emulated" $field) }}
{{- end }}
{{- end }}

{{- $nodes := mul .Values.machines .Values.nodesPerMachine }}
{{- $network := kindIs "map" $file.network | ternary $file.network (dict "type" $file.network) }}
{{- $type := .Values.network | default $network.type | default "flannel" }}
{{- /* A range may be a pair; only its IPv4 prefix is checked. */}}
{{- $ipv4 := "([0-9]+[.]){3}[0-9]+/[0-9]+" }}
{{- $nodeCIDR := (kindIs "map" $file.nodeNetwork | ternary $file.nodeNetwork dict).cidr | toString | regexFind $ipv4 }}
{{- $podCIDR := toString $network.podCIDR | regexFind $ipv4 }}
{{- $family := toString ($file.ipFamily | default "ipv4") }}
{{- if not (has $family (list "ipv4" "dual" "ipv6")) }}
{{- fail (printf "clusterFile has the ipFamily %s: use ipv4, dual or ipv6" $family) }}
{{- end }}
{{- if and (eq $type "weave") (ne $family "ipv4") }}
{{- fail "weave does not support IPv6: use flannel, or the ipFamily ipv4" }}
{{- end }}
{{- if and (eq $type "weave") (gt $nodes 200) }}
{{- fail (printf "weave supports at most 200 nodes, not %d: use flannel, or fewer nodes" $nodes) }}
{{- end }}
{{- if and (gt $nodes 2000) (not (and $nodeCIDR $network.podCIDR)) }}
{{- fail (printf "the default address ranges fit 2000 nodes, not %d: install with a clusterFile that sets nodeNetwork.cidr and network.podCIDR (see docs/machines.md)" $nodes) }}
{{- end }}
{{- /* Nodes start at address 201, and the last address is for broadcasts. */}}
{{- with regexFind "/[0-9]+$" $nodeCIDR | trimPrefix "/" | atoi }}
{{- $size := 1 }}
{{- range until (sub 32 . | max 0 | int) }}{{ $size = mul $size 2 }}{{ end }}
{{- if gt $nodes (sub $size 202 | max 0) }}
{{- fail (printf "nodeNetwork.cidr %s is too small for %d nodes: use a shorter prefix" $nodeCIDR $nodes) }}
{{- end }}
{{- end }}
{{- /* By default, flannel gives each node a /24 of a range of /22 or more, except for the first. */}}
{{- $length := regexFind "/[0-9]+$" $podCIDR | trimPrefix "/" | atoi }}
{{- if and (eq $type "flannel") $length (le $length 22) (not (omit $network "type" "podCIDR" "backend")) }}
{{- $subnets := 1 }}
{{- range until (sub 24 $length | int) }}{{ $subnets = mul $subnets 2 }}{{ end }}
{{- if ge $nodes $subnets }}
{{- fail (printf "network.podCIDR %s is too small for %d nodes: use a shorter prefix" $podCIDR $nodes) }}
{{- end }}
{{- end }}

{{- /* An upgrade does not validate the file with which the cluster was installed. */}}
{{- $installed := lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-cluster" .Release.Name) }}
{{- if ne .Values.clusterFile (dig "data" "clusterFile" "" $installed) }}
{{- $schema := .Files.Get "files/cluster.schema.json" | fromJson }}
{{- include "podwire.validate" (list $schema (omit $file "network") "") }}
{{- if hasKey $schema.definitions (toString $type) }}
{{- include "podwire.validate" (list (get $schema.definitions $type) $network "network") }}
{{- else if not (has $type (.Values.networkPlugins | default list)) }}
{{- fail (printf "clusterFile has the unknown network %v: use one of %s, or list your image's plug-in in networkPlugins" $type (keys $schema.definitions | sortAlpha | join ", ")) }}
{{- end }}
{{- end }}

{{- /* Up to 0.7.0, only the first machine had a claim, and a StatefulSet cannot get one later. */}}
{{- $first := lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-first" .Release.Name) }}
{{- $machines := lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-machine" .Release.Name) }}
{{- if and .Values.persistence.enabled $first $machines }}
{{- if and $first.spec.volumeClaimTemplates (not $machines.spec.volumeClaimTemplates) }}
{{- fail (printf "the machines' pods need volumes, which an existing StatefulSet cannot get. Replacing these pods loses their nodes' files, including emulated persistent volumes, so copy what you need. Then run 'kubectl --namespace %s delete statefulset %s-machine', and upgrade again" .Release.Namespace .Release.Name) }}
{{- end }}
{{- end }}
