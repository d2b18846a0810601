{{- if include "urbd.hasDriver" . }}
{{- /*
Controller and agents know each other by these certificates. The key of the authority is thrown away, so nobody can
make a third one. An upgrade keeps them if both are there, and else makes both anew.
*/}}
{{- $prefix := printf "%s-csi" (include "urbd.name" .) }}
{{- $kept := dict }}
{{- range $part := list "agent" "controller" }}
{{- with lookup "v1" "Secret" $.Release.Namespace (printf "%s-%s" $prefix $part) }}
{{- $_ := set $kept $part .data }}
{{- end }}
{{- end }}
{{- $days := 36500 }}
{{- $authority := genCA "urbd-csi" $days }}
{{- range $part := list "agent" "controller" }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $prefix }}-{{ $part }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "urbd.labels" $ | nindent 4 }}
data:
  {{- if eq (len $kept) 2 }}
  {{- toYaml (get $kept $part) | nindent 2 }}
  {{- else }}
  {{- $name := printf "urbd-csi-%s" $part }}
  {{- $own := genSignedCert $name nil (list $name) $days $authority }}
  ca.crt: {{ b64enc $authority.Cert }}
  tls.crt: {{ b64enc $own.Cert }}
  tls.key: {{ b64enc $own.Key }}
  {{- end }}
{{- end }}
{{- end }}
