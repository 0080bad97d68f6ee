apiVersion: v2
name: roadstead
description: A container registry that runs as a cluster
type: application
version: 0.8.0
appVersion: 0.8.0
keywords: [registry, oci, docker]
