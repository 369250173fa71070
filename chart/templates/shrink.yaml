{{- /*
The cluster cannot tell a pod that was scaled away from one that will return.  This hook can: it
joins as a machine without nodes, and removes the machines that the release no longer has.
*/}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-shrink
  labels: {{- include "podwire.labels" (list . "shrink") | nindent 4 }}
  annotations:
    helm.sh/hook: post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  activeDeadlineSeconds: 1800
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels: {{- include "podwire.selector" (list . "shrink") | nindent 8 }}
      {{- with .Values.machine.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- include "podwire.pod" (list . .Values.machine) | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: podwire
          command:
            - python3
            - -c
            - | {{- .Files.Get "files/shrink.py" | nindent 14 }}
          args: {{ list (include "podwire.address" .) (include "podwire.cluster" .) .Release.Name (int .Values.machines | toString) | toJson }}
          {{- include "podwire.container" (list . dict) | nindent 10 }}
          resources:
            requests: {cpu: 100m, memory: {{ div (include "podwire.machineBytes" .) 1000000 }}M}
          volumeMounts:
            - {name: state, mountPath: /var/lib/podwire}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: state, emptyDir: {}}
        - {name: tmp, emptyDir: {}}
