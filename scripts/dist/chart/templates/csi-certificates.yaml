{{- if and (include "urbd.hasDriver" .) (not (.Values.csi.tls).agentSecret) }}
{{- /*
The controller makes the certificates, so that the chart renders the same each time. Those that an earlier chart has made
stay in the release, or Helm would delete them while the pods use them.
*/}}
{{- range $part := list "agent" "controller" }}
{{- with lookup "v1" "Secret" $.Release.Namespace (printf "%s-csi-%s" (include "urbd.name" $) $part) }}
{{- if eq (get (.metadata.annotations | default dict) "meta.helm.sh/release-name") $.Release.Name }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ .metadata.name }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "urbd.labels" $ | nindent 4 }}
data:
  {{- toYaml .data | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
