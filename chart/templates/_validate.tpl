{{/*
Fails unless a value of the cluster file matches its JSON Schema.  Takes (list SCHEMA VALUE PATH).
Helm itself validates only values, not the text of a file.  Null selects a field's default.
*/}}
{{- define "podwire.validate" -}}
{{- $schema := first . }}
{{- $value := index . 1 }}
{{- $path := last . }}
{{- $kinds := dict "map" "object" "slice" "array" "bool" "boolean" "float64" "number" "invalid" "null" }}
{{- $type := get $kinds (kindOf $value) | default (kindOf $value) }}
{{- $types := kindIs "slice" $schema.type | ternary $schema.type (list ($schema.type | default $type)) }}
{{- $isInteger := and (eq $type "number") (eq (floor $value) (float64 $value)) }}
{{- $problem := "" }}
{{- if eq $type "null" }}
{{- else if not (or (has $type $types) (and $isInteger (has "integer" $types))) }}
{{- $problem = printf "expected a value of the type %s" (without $types "null" | join " or ") }}
{{- else if and $schema.enum (not (has $value $schema.enum)) }}
{{- $problem = printf "use one of %s" (compact $schema.enum | join ", ") }}
{{- else if eq $type "string" }}
{{- if not (regexMatch ($schema.pattern | default "") $value) }}
{{- $problem = printf "it must match %s" $schema.pattern }}
{{- else if and $schema.maxLength (gt (len (splitList "" $value)) (int $schema.maxLength)) }}
{{- $problem = printf "it can have at most %d characters" (int $schema.maxLength) }}
{{- end }}
{{- else if eq $type "number" }}
{{- if and (hasKey $schema "minimum") (lt $value $schema.minimum) }}
{{- $problem = printf "the minimum is %d" (int64 $schema.minimum) }}
{{- else if and (hasKey $schema "maximum") (gt $value $schema.maximum) }}
{{- $problem = printf "the maximum is %d" (int64 $schema.maximum) }}
{{- end }}
{{- else if eq $type "array" }}
{{- range $index, $item := $value }}
{{- include "podwire.validate" (list ($schema.items | default dict) $item (printf "%s[%d]" $path $index)) }}
{{- end }}
{{- else if eq $type "object" }}
{{- range $field := $schema.required }}
{{- if not (hasKey $value $field) }}{{ $problem = printf "the field %s is missing" $field }}{{ end }}
{{- end }}
{{- range $field, $item := $value }}
{{- $inner := dig "properties" $field (dig "additionalProperties" dict $schema) $schema }}
{{- $innerPath := list $path $field | compact | join "." }}
{{- if kindIs "bool" $inner }}
{{- fail (printf "clusterFile has the unknown field %s (see docs/cluster-file.md)" $innerPath) }}
{{- end }}
{{- include "podwire.validate" (list $inner $item $innerPath) }}
{{- end }}
{{- end }}
{{- with $problem }}
{{- fail (printf "clusterFile has the invalid %s %s: %s (see docs/cluster-file.md)" $path (toJson $value) .) }}
{{- end }}
{{- end }}
