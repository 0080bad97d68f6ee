{{- if and (include "roadstead.clustered" .) .Values.peerTLS.certManager.enabled }}
{{- $name := include "roadstead.name" . }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-peer
  {{- include "roadstead.metadata" . | nindent 2 }}
spec:
  secretName: {{ include "roadstead.peerSecret" . }}
  dnsNames:
    - "*.{{ include "roadstead.peerDomain" . }}"
  usages: [digital signature, server auth, client auth]
  privateKey:
    algorithm: ECDSA
  issuerRef:
    {{- .Values.peerTLS.certManager.issuerRef | default (dict "name" (print $name "-peer-ca")) | toYaml | nindent 4 }}
{{- if not .Values.peerTLS.certManager.issuerRef }}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-self-signed
  {{- include "roadstead.metadata" . | nindent 2 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-peer-ca
  {{- include "roadstead.metadata" . | nindent 2 }}
spec:
  isCA: true
  commonName: Roadstead peer CA
  secretName: {{ $name }}-peer-ca
  duration: 87600h
  privateKey:
    algorithm: ECDSA
    # Pods receive a renewed CA at different times and must keep trusting each other.
    rotationPolicy: Never
  issuerRef:
    name: {{ $name }}-self-signed
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-peer-ca
  {{- include "roadstead.metadata" . | nindent 2 }}
spec:
  ca:
    secretName: {{ $name }}-peer-ca
{{- end }}
{{- end }}
