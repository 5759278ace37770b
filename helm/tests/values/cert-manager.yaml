# Certificates by cert-manager, the public one by an issuer of its own; an Ingress that is told to use HTTPS.
scl: {hosts: [nscl.example.com]}
tls:
  source: certManager
  issuer: {name: cluster-ca, kind: ClusterIssuer}
edge:
  https: {issuer: {name: public, kind: ClusterIssuer}, keyAlgorithm: RSA}
  ingress:
    enabled: true
    className: nginx
    annotations: {nginx.ingress.kubernetes.io/backend-protocol: HTTPS}
