{{- if include "urbd.hasDriver" . }}
{{- $name := printf "%s-csi-controller" (include "urbd.name" .) }}
{{- $witness := .Values.csi.witness | default dict }}
{{- if ne (len (compact (list $witness.token $witness.tokenSecret))) (empty $witness.address | ternary 0 1) }}
{{- fail "a witness needs csi.witness.address, and one of csi.witness.token and csi.witness.tokenSecret" }}
{{- end }}
{{- $tls := .Values.csi.tls | default dict }}
{{- if ne (empty $tls.agentSecret) (empty $tls.controllerSecret) }}
{{- fail "give both csi.tls.agentSecret and csi.tls.controllerSecret, or neither" }}
{{- end }}
{{- with $witness.token }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "urbd.name" $ }}-csi-witness
  namespace: {{ $.Release.Namespace }}
data:
  token: {{ b64enc . | quote }}
---
{{- end }}
# Both pods watch for dead nodes. The one that holds the Lease changes volumes, and the other's sidecars wait.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "urbd.labels" . | nindent 4 }}
spec:
  replicas: 2
  strategy:
    rollingUpdate: {maxUnavailable: 1, maxSurge: 0}
  selector:
    matchLabels:
      {{- include "urbd.controllerSelector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "urbd.controllerSelector" . | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: controller
        prometheus.io/scrape: "true"
        prometheus.io/port: "9945"
    spec:
      serviceAccountName: {{ $name }}
      enableServiceLinks: false
      {{- with pick .Values "priorityClassName" "nodeSelector" "imagePullSecrets" }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      # It does not tolerate all taints, so that it leaves a node that is dead or drained.
      tolerations:
        - {key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule}
        # No pod fails over without a controller, so one on a dead node is not waited for as long as other pods.
        - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 10}
        - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 10}
      affinity:
        podAntiAffinity:
          # The volumes outlast the loss of a zone, so one controller has to outlast it too.
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels:
                    {{- include "urbd.controllerSelector" . | nindent 20 }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "urbd.controllerSelector" . | nindent 18 }}
      containers:
        - name: controller
          {{- include "urbd.image" . | nindent 10 }}
          command:
            - /usr/sbin/urbd-csi
            - controller
            - --namespace={{ .Release.Namespace }}
            - --agent-port={{ .Values.csi.agent.port }}
            - {{ printf "--fail-over-after=%v" .Values.csi.controller.failOverAfter | quote }}
            - {{ printf "--rebuild-after=%v" .Values.csi.controller.rebuildAfter | quote }}
            - --guard-template={{ include "urbd.name" . }}-csi-guard
            - --metrics=:9945
            {{- if not $tls.controllerSecret }}
            - --make-certificates={{ include "urbd.name" . }}-csi
            {{- end }}
            {{- with $witness.address }}
            - {{ printf "--witness=%v" . | quote }}
            {{- end }}
          ports:
            - {name: metrics, containerPort: 9945}
          # The commands that an administrator runs in this container need these too.
          env:
            {{- with .Values.csi.replicationNetwork }}
            - {name: URBD_CSI_NETWORK, value: {{ . | quote }}}
            {{- end }}
            {{- with (.Values.csi.backup).location }}
            - {name: URBD_CSI_LOCATION, value: {{ . | quote }}}
            {{- end }}
            - {name: URBD_CSI_LOCATION_SECRET, value: {{ (.Values.csi.backup).secret | default "urbd-backup" | quote }}}
          {{- include "urbd.unprivileged" . | nindent 10 }}
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            {{- toYaml .Values.csi.controller.resources | nindent 12 }}
          volumeMounts:
            - {name: socket, mountPath: /csi}
            - {name: tls, mountPath: /tls}
            {{- if $witness.address }}
            - {name: witness, mountPath: /witness, readOnly: true}
            {{- end }}
        {{- $sidecars := dict
          "provisioner" (list "--retry-interval-max=30s" "--extra-create-metadata" "--default-fstype=ext4" "--kube-api-qps=50" "--kube-api-burst=100")
          "resizer" (list "--retry-interval-max=30s" "--handle-volume-inuse-error=false") }}
        {{- if include "urbd.hasSnapshots" . }}
        {{- /* It learns that a snapshot is ready only by asking again, and each of its workers waits for one cut. */}}
        {{- $_ := set $sidecars "snapshotter" (list "--retry-interval-max=5s" "--worker-threads=50" "--kube-api-qps=50" "--kube-api-burst=100") }}
        {{- end }}
        {{- range $sidecar, $flags := $sidecars }}
        - name: {{ $sidecar }}
          {{- include "urbd.image" $ | nindent 10 }}
          command: [/usr/sbin/csi-{{ $sidecar }}, --csi-address=/csi/csi.sock, --timeout=120s]
          args: {{ toJson $flags }}
          {{- include "urbd.unprivileged" $ | nindent 10 }}
          resources:
            requests: {cpu: 5m, memory: 32Mi}
          volumeMounts:
            - {name: socket, mountPath: /csi}
        {{- end }}
      volumes:
        - name: socket
          emptyDir: {}
        - name: tls
          {{- with $tls.controllerSecret }}
          secret: {secretName: {{ . | quote }}}
          {{- else }}
          emptyDir: {medium: Memory}
          {{- end }}
        {{- if $witness.address }}
        - name: witness
          secret: {secretName: {{ $witness.tokenSecret | default (printf "%s-csi-witness" (include "urbd.name" .)) | quote }}}
        {{- end }}
{{- end }}
