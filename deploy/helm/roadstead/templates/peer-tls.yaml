{{- if and (include "roadstead.generatesPeerSecret" .) (not (include "roadstead.jobOwnsSecret" (list . "peer"))) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "roadstead.peerSecret" . }}
  {{- include "roadstead.metadata" . | nindent 2 }}
type: kubernetes.io/tls
data:
  {{- with lookup "v1" "Secret" .Release.Namespace (include "roadstead.peerSecret" .) }}
  {{- toYaml .data | nindent 2 }}
  {{- else }}
  {{- /* The wildcard covers pods added later, so the CA's key is not kept. */}}
  {{- $ca := genCA "Roadstead peer CA" 3650 }}
  {{- $peer := genSignedCert "Roadstead peer" nil (list (print "*." (include "roadstead.peerDomain" .))) 3650 $ca }}
  ca.crt: {{ $ca.Cert | b64enc }}
  tls.crt: {{ $peer.Cert | b64enc }}
  tls.key: {{ $peer.Key | b64enc }}
  {{- end }}
{{- end }}
