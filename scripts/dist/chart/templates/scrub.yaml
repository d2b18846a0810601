{{- if .Values.scrub.enabled }}
# This is urbd-scrub.timer for a cluster. A CronJob would reach only one node. The timer has pods of its
# own, so that a change of its values replaces no daemon.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ include "urbd.name" . }}-scrub
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "urbd.labels" . | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "urbd.scrubSelector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "urbd.scrubSelector" . | nindent 8 }}
    spec:
      # The daemon's netlink socket is in the node's network namespace.
      hostNetwork: true
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- with pick .Values "nodeSelector" "affinity" "tolerations" "imagePullSecrets" }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      containers:
        - name: timer
          {{- include "urbd.image" . | nindent 10 }}
          # The text is compared, because a template takes the string "false" for true.
          command: [/usr/sbin/urbd, scrub-timer{{ if eq (toString .Values.scrub.repair) "true" }}, --repair{{ end }}]
          securityContext: {privileged: true, readOnlyRootFilesystem: true}
          resources:
            {{- toYaml .Values.scrub.resources | nindent 12 }}
          volumeMounts:
            - {name: run, mountPath: /run/urbd}
      volumes:
        - name: run
          hostPath: {path: /run/urbd, type: DirectoryOrCreate}
{{- end }}
