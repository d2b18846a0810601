{{- if .Values.metrics.enabled }}
# The exporter has pods of its own. In the daemon's pod, a taken port would leave that pod unready on
# every node, and an update replaces all unready pods of a DaemonSet at once.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ include "urbd.name" . }}-metrics
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "urbd.labels" . | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "urbd.exporterSelector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "urbd.exporterSelector" . | nindent 8 }}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: {{ .Values.metrics.port | quote }}
    spec:
      # The daemon's netlink socket is in the node's network namespace.
      hostNetwork: true
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- with pick .Values "nodeSelector" "affinity" "tolerations" "imagePullSecrets" }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      containers:
        - name: exporter
          {{- include "urbd.image" . | nindent 10 }}
          command: [/usr/sbin/urbd-exporter, --listen, "[$(HOST_IP)]:{{ .Values.metrics.port }}"]
          env:
            - name: HOST_IP
              valueFrom:
                fieldRef: {fieldPath: status.hostIP}
          ports:
            - {name: metrics, containerPort: {{ .Values.metrics.port }}}
          {{- include "urbd.unprivileged" . | nindent 10 }}
          resources:
            {{- toYaml .Values.metrics.resources | nindent 12 }}
{{- end }}
