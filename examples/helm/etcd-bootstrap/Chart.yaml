apiVersion: v2
name: etcd-bootstrap
description: An etcd cluster that bootstraps, replaces members, defragments and takes backups by itself
type: application
version: 0.8.0
appVersion: "0.8.0"
kubeVersion: ">=1.25.0-0"
keywords: [etcd]
annotations:
  licenses: MIT
