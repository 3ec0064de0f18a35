apiVersion: v2
name: beehive
description: Upgrades the agents of edge nodes from one Kubernetes object, and monitors etcd members.
type: application
version: 0.10.0
appVersion: 0.10.0
kubeVersion: ">=1.27.0-0" # the CRD's rules use messageExpression
keywords: [kubeedge, edge, upgrade, nodeupgradejob, etcd]
