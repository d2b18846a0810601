apiVersion: v2
name: urbd
description: Replicated volumes without a kernel module of their own
type: application
version: 0.7.0
appVersion: "0.7"
kubeVersion: ">=1.25.0-0"
keywords: [csi, drbd, storage, ublk]
