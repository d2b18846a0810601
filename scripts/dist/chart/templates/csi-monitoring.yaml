{{- if include "urbd.hasDriver" . }}
{{- $name := printf "%s-csi-controller" (include "urbd.name" .) }}
{{- $monitoring := .Values.csi.monitoring | default dict }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "urbd.controllerSelector" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "urbd.controllerSelector" . | nindent 4 }}
  ports:
    - {name: metrics, port: 9945, targetPort: metrics}
{{- if and (ne (toString $monitoring.enabled) "false") (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1") }}
{{- $labels := merge (dict) ($monitoring.labels | default dict) (include "urbd.labels" . | fromYaml) }}
{{- $health := printf "kubectl -n %s exec deployment/%s -- urbd-csi health" .Release.Namespace $name }}
{{- $claim := "{{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} ({{ $labels.volume }})" }}
{{- $volumes := "max by (volume, namespace, persistentvolumeclaim) (urbd_csi_volume_health)" }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- toYaml $labels | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "urbd.controllerSelector" . | nindent 6 }}
  endpoints:
    # The label namespace is that of the claim, and not the controller's.
    - {port: metrics, honorLabels: true}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- toYaml $labels | nindent 4 }}
spec:
  groups:
    - name: urbd-csi
      rules:
        - alert: UrbdClaimUnavailable
          expr: {{ $volumes }} == 2
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: "Pods cannot use the claim {{ $claim }}."
            description: "The claim's events say why, and so does: {{ $health }}"
        - alert: UrbdClaimDegraded
          expr: {{ $volumes }} >= 1
          for: 20m
          labels: {severity: warning}
          annotations:
            summary: "The claim {{ $claim }} needs attention."
            description: "The claim's events say why, and so does: {{ $health }}"
        - alert: UrbdNodeUnfit
          expr: max by (node) (urbd_csi_node_fit) == 0
          for: 20m
          labels: {severity: warning}
          annotations:
            summary: "{{ "{{ $labels.node }}" }} takes no volumes."
            description: "This says why: {{ $health }}"
        - alert: UrbdPoolFull
          expr: min by (node, pool) (urbd_csi_pool_free_bytes) <= 0
          for: 20m
          labels: {severity: warning}
          annotations:
            summary: "{{ "{{ $labels.pool }} on {{ $labels.node }}" }} has no room for another disk."
            description: "No copy can be rebuilt there. Free some space on that node, or add a node."
        - alert: UrbdControllerGone
          expr: absent(urbd_csi_leader == 1)
          for: 5m
          labels: {severity: critical}
          annotations:
            summary: "No controller of urbd leads, so no pod may fail over, and no other alert can fire."
            description: "Run: kubectl -n {{ .Release.Namespace }} describe deployment {{ $name }}"
{{- end }}
{{- end }}
