{{- /*
A node's I/O waits from the end of its old daemon until the new one runs. So each node that has a ready daemon
runs the new image once before anything is replaced. An image that cannot be pulled then ends the upgrade.
*/}}
{{- range $pod := (lookup "v1" "Pod" .Release.Namespace "").items }}
{{- $labels := $pod.metadata.labels | default dict }}
{{- if and (eq (get $labels "app.kubernetes.io/name") "urbd") (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) }}
{{- range $pod.status.conditions }}
{{- if and (eq .type "Ready") (eq .status "True") }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ $pod.metadata.name }}-pull
  namespace: {{ $.Release.Namespace }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
spec:
  nodeName: {{ $pod.spec.nodeName | quote }}
  restartPolicy: Never
  hostNetwork: true
  automountServiceAccountToken: false
  enableServiceLinks: false
  {{- with pick $.Values "priorityClassName" "tolerations" "imagePullSecrets" }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  containers:
    - name: pull
      {{- include "urbd.image" $ | nindent 6 }}
      command: [/usr/sbin/urbd, --version]
      {{- include "urbd.unprivileged" $ | nindent 6 }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
