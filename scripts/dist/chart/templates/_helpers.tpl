{{- define "urbd.name" -}}
{{ contains "urbd" .Release.Name | ternary .Release.Name (printf "%s-urbd" .Release.Name) | trunc 55 | trimSuffix "-" }}
{{- end }}

{{- define "urbd.selector" -}}
app.kubernetes.io/name: urbd
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "urbd.exporterSelector" -}}
app.kubernetes.io/name: urbd-exporter
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "urbd.scrubSelector" -}}
app.kubernetes.io/name: urbd-scrub
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "urbd.labels" -}}
{{ include "urbd.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}

{{- define "urbd.image" -}}
image: {{ printf "%s:%s" .Values.image.repository (toString .Values.image.tag) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{- define "urbd.agentSelector" -}}
app.kubernetes.io/name: urbd-csi-agent
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "urbd.controllerSelector" -}}
app.kubernetes.io/name: urbd-csi-controller
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "urbd.driver" -}}
csi.urbd.github.io
{{- end }}

{{/* It is empty unless the driver is wanted. "helm upgrade --reuse-values" from 0.4 has no such values. */}}
{{- define "urbd.hasDriver" -}}
{{ if eq (toString (.Values.csi).enabled) "true" }}yes{{ end }}
{{- end }}

{{/* It is empty unless the cluster knows VolumeSnapshots. Their sidecar does not start without that. */}}
{{- define "urbd.hasSnapshots" -}}
{{ if .Capabilities.APIVersions.Has "snapshot.storage.k8s.io/v1" }}yes{{ end }}
{{- end }}

{{/* The kubelet runs this hook, and a shutdown of the node does not. The file ends with its container. */}}
{{- define "urbd.stopNotice" -}}
lifecycle:
  preStop:
    exec:
      command: [/usr/sbin/urbd-csi, notice]
{{- end }}

{{- define "urbd.stopNoticeEnv" -}}
- {name: URBD_STOP_NOTICE, value: /tmp/stop-notice}
{{- end }}

{{- define "urbd.unprivileged" -}}
securityContext:
  runAsNonRoot: true
  runAsUser: 65534
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}
