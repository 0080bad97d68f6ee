# For the kubelet's --image-credential-provider-config. Replace registry.example.com in all three places.
apiVersion: kubelet.config.k8s.io/v1
kind: CredentialProviderConfig
providers:
  - name: roadstead # the file in --image-credential-provider-bin-dir
    apiVersion: credentialprovider.kubelet.k8s.io/v1
    args: [credential-provider, --host, "registry.example.com"]
    matchImages: ["registry.example.com"]
    defaultCacheDuration: 5m
    tokenAttributes:
      serviceAccountTokenAudience: "registry.example.com"
      cacheType: Token
      requireServiceAccount: true
