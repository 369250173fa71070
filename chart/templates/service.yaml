apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "podwire.labels" (list . "first") | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "podwire.selector" (list . "first") | nindent 4 }}
  {{- /* There is no other pod to prefer, and a slow probe must not disconnect the machines. */}}
  publishNotReadyAddresses: true
  ports:
    - name: machines
      port: {{ .Values.service.port | int }}
      targetPort: machines
      {{- with .Values.service.nodePort }}
      nodePort: {{ int . }}
      {{- end }}
