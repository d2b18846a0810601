# No image is published. Build one with "make image", push it to your registry, and name it here.
image:
  repository: urbd
  tag: "0.7"
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The folder of each node into which the tools are copied, also under DRBD's names. Other pods mount
# it, together with /run/urbd. "" copies nothing.
toolsDir: /var/lib/urbd/bin

# The folder of each node into which the daemon copies its udev rule. The rule keeps the node's LVM from
# activating a volume group on a Secondary. "" copies nothing.
udevRulesDir: /run/udev/rules.d

# "disabled" runs no handlers, as usermode_helper=disabled of DRBD's module. The image has few programs,
# and the configuration is in another pod. Otherwise this is the path of a program in the container.
usermodeHelper: disabled

# trace, debug, info, warn or error.
logLevel: info

metrics:
  enabled: true
  # The port on each node's own address. It has no authentication.
  port: 9943
  resources:
    requests: {cpu: 10m, memory: 32Mi}

# Each resource is scrubbed once a month, at about 01:00 UTC.
scrub:
  enabled: true
  # With true, a majority of the disks overwrites a copy that differs. Otherwise that is only reported.
  repair: false
  resources:
    requests: {cpu: 1m, memory: 16Mi}

# The daemon gets no limits: one that is throttled or killed for memory stops all I/O of its node.
requests: {cpu: 100m, memory: 128Mi}

# RollingUpdate replaces the daemon on one node after the other. With OnDelete you delete each pod yourself.
updateStrategy: RollingUpdate
# How long a new pod has to be ready before the next node's pod is replaced.
minReadySeconds: 10

priorityClassName: system-node-critical
nodeSelector:
  kubernetes.io/os: linux
affinity: {}
# The daemon has to outlast every pod that uses its volumes.
tolerations:
  - operator: Exists

# More for the daemon's container, such as its variables and the certificates for TLS.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# The CSI driver, which gives PersistentVolumeClaims their volumes. Switch it off below another control plane.
csi:
  enabled: true
  # The kubelet's folder on the nodes. k0s and MicroK8s have another one.
  kubeletDir: /var/lib/kubelet
  # The volume groups of LVM that classes of your own may name as their volumeGroup. The nodes need the program lvm for them.
  volumeGroups: []
  # The network over which the volumes are replicated, such as 10.1.0.0/24. With "" it is that of the Nodes' addresses.
  replicationNetwork: ""
  # The controller makes the certificates by which it and the agents know each other. To use your own, name two Secrets
  # with ca.crt, tls.crt and tls.key, for the DNS names urbd-csi-agent and urbd-csi-controller.
  tls:
    agentSecret: ""
    controllerSecret: ""
  # A witness takes the place of the tie-breaker, so that two nodes are enough.
  witness:
    # HOST[:PORT], as for "urbdadm init --witness".
    address: ""
    # What "urbd witness token SITE" prints, or else the name of a Secret of yours that has it under the key "token".
    token: ""
    tokenSecret: ""
  # Snapshots and backups lie off the cluster, in repositories of restic.
  backup:
    # As restic's --repo takes it, such as s3:https://s3.example.org/bucket/shop. With "" snapshots are refused.
    location: ""
    # A Secret of yours in this namespace, with RESTIC_PASSWORD and the variables of the store, such as AWS_ACCESS_KEY_ID.
    secret: urbd-backup
    # The VolumeSnapshotClass. "" makes none.
    snapshotClass: urbd
  storageClass:
    # "" makes no class.
    name: urbd
    # With true, the class also serves the claims that name none.
    isDefault: false
    # 2 is two disks and a tie-breaker, and 3 is three disks.
    copies: 2
    fsType: ext4
    # A volume group of LVM. With "" the disks are files.
    volumeGroup: ""
    # The period of each claim's backups, such as 1h, and their rule, such as last=3,daily=7. With "" there are none.
    backupEvery: ""
    backupKeep: ""
    # With Retain, a volume outlasts its claim.
    reclaimPolicy: Delete
  # A ServiceMonitor and alerts, if the cluster has the Prometheus Operator. Your Prometheus may select them by labels.
  monitoring:
    enabled: true
    labels: {}
  agent:
    # The port on each node's own address. It accepts only the controller's certificate.
    port: 9944
    # The share of the file system of /var/lib/urbd/volumes that volumes leave free.
    reservePercent: 20
    resources:
      requests: {cpu: 10m, memory: 64Mi}
  controller:
    # How long a volume has to be without a Primary in reach before its pods are moved.
    failOverAfter: 5s
    # How long a node has to be away before its copies are rebuilt elsewhere.
    rebuildAfter: 30m
    resources:
      requests: {cpu: 10m, memory: 64Mi}
