{{- if include "urbd.hasDriver" . }}
{{- $kubelet := trimSuffix "/" .Values.csi.kubeletDir }}
{{- $plugin := printf "%s/plugins/%s" $kubelet (include "urbd.driver" .) }}
# An agent makes the disks of its node, and mounts volumes for the kubelet. No I/O goes through it.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ include "urbd.name" . }}-csi-agent
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "urbd.labels" . | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "urbd.agentSelector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "urbd.agentSelector" . | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: agent
    spec:
      # The resources have the node's name and address.
      hostNetwork: true
      hostPID: true
      {{- if (.Values.csi.backup).location }}
      # The store may have the name of a Service.
      dnsPolicy: ClusterFirstWithHostNet
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      # At a shutdown the agent waits up to 45 s for the pods.
      terminationGracePeriodSeconds: 60
      {{- with pick .Values "priorityClassName" "nodeSelector" "affinity" "tolerations" "imagePullSecrets" }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      containers:
        - name: agent
          {{- include "urbd.image" . | nindent 10 }}
          command:
            - /usr/sbin/urbd-csi
            - agent
            - --node=$(NODE_NAME)
            - --listen=:{{ .Values.csi.agent.port }}
            - --reserve-percent={{ .Values.csi.agent.reservePercent }}
            - {{ printf "--kubelet-dir=%s" $kubelet | quote }}
            {{- range append (.Values.csi.volumeGroups | default list) .Values.csi.storageClass.volumeGroup | compact | uniq }}
            - {{ printf "--volume-group=%v" . | quote }}
            {{- end }}
          {{- include "urbd.stopNotice" . | nindent 10 }}
          env:
            {{- include "urbd.stopNoticeEnv" . | nindent 12 }}
            - name: NODE_NAME
              valueFrom:
                fieldRef: {fieldPath: spec.nodeName}
          securityContext: {privileged: true}
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            {{- toYaml .Values.csi.agent.resources | nindent 12 }}
          volumeMounts:
            - {name: kubelet, mountPath: {{ $kubelet | quote }}, mountPropagation: Bidirectional}
            - {name: plugin, mountPath: /csi}
            - {name: dev, mountPath: /dev}
            - {name: run, mountPath: /run/urbd}
            - {name: lib, mountPath: /var/lib/urbd}
            - {name: resources, mountPath: /etc/urbd.d}
            - {name: tls, mountPath: /tls, readOnly: true}
        - name: registrar
          {{- include "urbd.image" . | nindent 10 }}
          command:
            - /usr/sbin/csi-node-driver-registrar
            - --csi-address=/csi/csi.sock
            - {{ printf "--kubelet-registration-path=%s/csi.sock" $plugin | quote }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
            # SELinux lets no confined container reach the socket of a privileged one.
            seLinuxOptions: {type: spc_t}
          resources:
            requests: {cpu: 1m, memory: 16Mi}
          volumeMounts:
            - {name: plugin, mountPath: /csi}
            - {name: registration, mountPath: /registration}
      volumes:
        - name: kubelet
          hostPath: {path: {{ $kubelet | quote }}, type: Directory}
        - name: plugin
          hostPath: {path: {{ $plugin | quote }}, type: DirectoryOrCreate}
        - name: registration
          hostPath: {path: {{ printf "%s/plugins_registry" $kubelet | quote }}, type: Directory}
        - name: dev
          hostPath: {path: /dev, type: Directory}
        - name: run
          hostPath: {path: /run/urbd, type: DirectoryOrCreate}
        - name: lib
          hostPath: {path: /var/lib/urbd, type: DirectoryOrCreate}
        - name: resources
          hostPath: {path: /var/lib/urbd/etc, type: DirectoryOrCreate}
        - name: tls
          secret: {secretName: {{ (.Values.csi.tls).agentSecret | default (printf "%s-csi-agent" (include "urbd.name" .)) | quote }}}
{{- end }}
