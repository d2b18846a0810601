{{- if .Values.metrics.enabled }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "urbd.name" . }}-metrics
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "urbd.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # The metrics of a node that is not ready matter most.
  publishNotReadyAddresses: true
  selector:
    {{- include "urbd.exporterSelector" . | nindent 4 }}
  ports:
    - {name: metrics, port: {{ .Values.metrics.port }}, targetPort: metrics}
{{- end }}
