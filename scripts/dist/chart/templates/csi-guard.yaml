{{- if include "urbd.hasDriver" . }}
# The controller starts one such pod on each node that has volumes, under a disruption budget that holds a drain while a
# volume needs the node. A drain passes over the pods of a DaemonSet, so these cannot be one.
apiVersion: v1
kind: PodTemplate
metadata:
  name: {{ include "urbd.name" . }}-csi-guard
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "urbd.labels" . | nindent 4 }}
template:
  metadata:
    labels:
      app.kubernetes.io/name: urbd-csi-guard
      app.kubernetes.io/instance: {{ .Release.Name | quote }}
      sidecar.istio.io/inject: "false"
    # A guard is not marked safe-to-evict. The Cluster Autoscaler would then remove idle nodes with copies, and would add
    # none for their rebuild.
    annotations:
      linkerd.io/inject: disabled
  spec:
    automountServiceAccountToken: false
    enableServiceLinks: false
    terminationGracePeriodSeconds: 1
    # A guard bypasses the scheduler. If it tolerated NoSchedule, Karpenter would delete its node without a look at it.
    tolerations:
      - {operator: Exists, effect: NoExecute}
    {{- with pick .Values "priorityClassName" "imagePullSecrets" }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
    containers:
      - name: guard
        {{- include "urbd.image" . | nindent 8 }}
        command: [/usr/sbin/urbd-csi, guard]
        {{- include "urbd.unprivileged" . | nindent 8 }}
        resources:
          requests: {cpu: 1m, memory: 16Mi}
{{- end }}
