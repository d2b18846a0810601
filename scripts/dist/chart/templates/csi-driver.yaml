{{- if include "urbd.hasDriver" . }}
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: {{ include "urbd.driver" . }}
  labels:
    {{- include "urbd.labels" . | nindent 4 }}
spec:
  # urbd's election refuses a second writer, so a pod need not wait until a dead node has been detached.
  attachRequired: false
  fsGroupPolicy: File
  volumeLifecycleModes: [Persistent]
{{- with .Values.csi.storageClass }}
{{- if .name }}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: {{ .name | quote }}
  labels:
    {{- include "urbd.labels" $ | nindent 4 }}
  annotations:
    storageclass.kubernetes.io/is-default-class: {{ .isDefault | quote }}
provisioner: {{ include "urbd.driver" $ }}
parameters:
  copies: {{ .copies | quote }}
  {{- with .volumeGroup }}
  volumeGroup: {{ . | quote }}
  {{- end }}
  {{- if and .backupEvery (not ($.Values.csi.backup).location) }}
  {{- fail "csi.storageClass.backupEvery needs csi.backup.location" }}
  {{- else if and .backupKeep (not .backupEvery) }}
  {{- fail "csi.storageClass.backupKeep needs csi.storageClass.backupEvery" }}
  {{- end }}
  {{- range $key, $value := pick . "backupEvery" "backupKeep" }}
  {{- if $value }}
  {{ $key }}: {{ $value | quote }}
  {{- end }}
  {{- end }}
  csi.storage.k8s.io/fstype: {{ .fsType | quote }}
reclaimPolicy: {{ .reclaimPolicy | quote }}
# The pod's node gets one of the disks.
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true
{{- end }}
{{- end }}
{{- $class := dig "backup" "snapshotClass" "urbd" .Values.csi }}
{{- if and $class (include "urbd.hasSnapshots" .) }}
---
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotClass
metadata:
  name: {{ $class | quote }}
  labels:
    {{- include "urbd.labels" . | nindent 4 }}
    velero.io/csi-volumesnapshot-class: "true"
  annotations:
    # Each driver has a default of its own.
    snapshot.storage.kubernetes.io/is-default-class: "true"
driver: {{ include "urbd.driver" . }}
deletionPolicy: Delete
{{- end }}
{{- end }}
