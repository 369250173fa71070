{{- if not .Values.existingSecret }}
{{- $name := include "podwire.secret" . }}
{{- $stored := lookup "v1" "Secret" .Release.Namespace $name | dig "data" "token" "" }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "podwire.labels" (list . "first") | nindent 4 }}
data:
  token: {{ $stored | default (randAlphaNum 32 | b64enc) | quote }}
{{- end }}
