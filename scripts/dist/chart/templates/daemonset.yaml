apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ include "urbd.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "urbd.labels" . | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "urbd.selector" . | nindent 6 }}
  # One node at a time. A node never has two daemons.
  updateStrategy:
    type: {{ .Values.updateStrategy | default "RollingUpdate" }}
    {{- if ne (toString .Values.updateStrategy) "OnDelete" }}
    rollingUpdate: {maxUnavailable: 1, maxSurge: 0}
    {{- end }}
  minReadySeconds: {{ .Values.minReadySeconds }}
  template:
    metadata:
      labels:
        {{- include "urbd.labels" . | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: urbd
    spec:
      # The peers connect to the node's address.
      hostNetwork: true
      # The daemon has to see who opens its devices, and the network namespaces of other pods.
      hostPID: true
      automountServiceAccountToken: false
      enableServiceLinks: false
      # The daemon waits up to 20 s for I/O that its disks have not finished.
      terminationGracePeriodSeconds: 60
      {{- with pick .Values "priorityClassName" "nodeSelector" "affinity" "tolerations" "imagePullSecrets" }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      {{- if .Values.toolsDir }}
      initContainers:
        - name: tools
          {{- include "urbd.image" . | nindent 10 }}
          command: [/usr/sbin/urbd, copy-tools, /tools]
          securityContext: {privileged: true, readOnlyRootFilesystem: true}
          volumeMounts:
            - {name: tools, mountPath: /tools}
      {{- end }}
      containers:
        - name: urbd
          {{- include "urbd.image" . | nindent 10 }}
          command: [/usr/sbin/urbd, supervise, --log-level, {{ .Values.logLevel | quote }}]
          env:
            - {name: URBD_USERMODE_HELPER, value: {{ .Values.usermodeHelper | quote }}}
            # On a node without ublk the pod is ready, so that it stops no update, and its volumes wait for the driver.
            - {name: URBD_BLOCK_DEVICES_ONLY, value: "1"}
            {{- if .Values.udevRulesDir }}
            - {name: URBD_UDEV_RULES_DIR, value: /udev-rules}
            {{- end }}
            {{- if include "urbd.hasDriver" . }}
            {{- include "urbd.stopNoticeEnv" . | nindent 12 }}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- if include "urbd.hasDriver" . }}
          {{- include "urbd.stopNotice" . | nindent 10 }}
          {{- end }}
          securityContext: {privileged: true}
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests:
              {{- toYaml .Values.requests | nindent 14 }}
          livenessProbe:
            exec:
              command: [/usr/sbin/urbd, probe, live]
            periodSeconds: 20
            timeoutSeconds: 25
            failureThreshold: 4
          readinessProbe:
            exec:
              command: [/usr/sbin/urbd, probe, ready]
            periodSeconds: 5
            timeoutSeconds: 25
          volumeMounts:
            - {name: dev, mountPath: /dev}
            - {name: run, mountPath: /run/urbd}
            - {name: lib, mountPath: /var/lib/urbd}
            {{- if .Values.udevRulesDir }}
            - {name: udev-rules, mountPath: /udev-rules}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: dev
          hostPath: {path: /dev, type: Directory}
        # The next pod takes the block devices over by what is recorded here.
        - name: run
          hostPath: {path: /run/urbd, type: DirectoryOrCreate}
        - name: lib
          hostPath: {path: /var/lib/urbd, type: DirectoryOrCreate}
        {{- if .Values.udevRulesDir }}
        - name: udev-rules
          hostPath: {path: {{ .Values.udevRulesDir | quote }}, type: DirectoryOrCreate}
        {{- end }}
        {{- if .Values.toolsDir }}
        - name: tools
          hostPath: {path: {{ .Values.toolsDir | quote }}, type: DirectoryOrCreate}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
