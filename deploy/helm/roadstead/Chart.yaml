apiVersion: v2
name: roadstead
description: A container registry that runs as a cluster
type: application
version: 0.7.0
appVersion: 0.7.0
keywords: [registry, oci, docker]
