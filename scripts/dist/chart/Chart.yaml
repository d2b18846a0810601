apiVersion: v2
name: urbd
description: Replicated block devices without a kernel module of their own, for control planes that drive DRBD's tools
type: application
version: 0.5.0
appVersion: "0.5"
kubeVersion: ">=1.25.0-0"
keywords: [drbd, storage, ublk]
