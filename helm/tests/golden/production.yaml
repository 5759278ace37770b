apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  labels:
    app.kubernetes.io/component: ca
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-ca
  namespace: scl
spec:
  commonName: banyan-ca
  duration: 87600h
  isCA: true
  issuerRef:
    kind: Issuer
    name: banyan-self-signed
  privateKey:
    algorithm: ECDSA
    rotationPolicy: Never
    size: 256
  secretName: banyan-ca
  secretTemplate:
    labels:
      app.kubernetes.io/component: ca
      app.kubernetes.io/instance: banyan
      app.kubernetes.io/name: banyan
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  labels:
    app.kubernetes.io/component: ca
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-edge-tls
  namespace: scl
spec:
  dnsNames:
  - banyan-edge
  duration: 2160h
  issuerRef:
    kind: Issuer
    name: banyan-ca
  privateKey:
    algorithm: ECDSA
    rotationPolicy: Always
    size: 256
  secretName: banyan-edge-tls
  secretTemplate:
    labels:
      app.kubernetes.io/component: ca
      app.kubernetes.io/instance: banyan
      app.kubernetes.io/name: banyan
  usages:
  - digital signature
  - server auth
  - client auth
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  labels:
    app.kubernetes.io/component: ca
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-https
  namespace: scl
spec:
  dnsNames:
  - banyan-edge
  - banyan-edge.scl
  - banyan-edge.scl.svc
  - banyan-edge.scl.svc.cluster.local
  duration: 2160h
  issuerRef:
    kind: Issuer
    name: banyan-ca
  privateKey:
    algorithm: ECDSA
    rotationPolicy: Always
    size: 256
  secretName: banyan-https
  secretTemplate:
    labels:
      app.kubernetes.io/component: ca
      app.kubernetes.io/instance: banyan
      app.kubernetes.io/name: banyan
  usages:
  - digital signature
  - server auth
  - client auth
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  labels:
    app.kubernetes.io/component: ca
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-node-tls
  namespace: scl
spec:
  dnsNames:
  - banyan-node
  duration: 2160h
  issuerRef:
    kind: Issuer
    name: banyan-ca
  privateKey:
    algorithm: ECDSA
    rotationPolicy: Always
    size: 256
  secretName: banyan-node-tls
  secretTemplate:
    labels:
      app.kubernetes.io/component: ca
      app.kubernetes.io/instance: banyan
      app.kubernetes.io/name: banyan
  usages:
  - digital signature
  - server auth
  - client auth
---
apiVersion: v1
data:
- cluster.json
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/component: dashboard
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    grafana_dashboard: '1'
    helm.sh/chart: banyan-0.5.0
  name: banyan-dashboard-cluster
  namespace: scl
---
apiVersion: v1
data:
- edges.json
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/component: dashboard
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    grafana_dashboard: '1'
    helm.sh/chart: banyan-0.5.0
  name: banyan-dashboard-edges
  namespace: scl
---
apiVersion: v1
data:
- shard.json
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/component: dashboard
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    grafana_dashboard: '1'
    helm.sh/chart: banyan-0.5.0
  name: banyan-dashboard-shard
  namespace: scl
---
apiVersion: v1
data:
- storage.json
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/component: dashboard
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    grafana_dashboard: '1'
    helm.sh/chart: banyan-0.5.0
  name: banyan-dashboard-storage
  namespace: scl
---
apiVersion: v1
data:
  edge.toml: |
    admin = "0.0.0.0:9091"
    drain_period_ms = 60000
    listen_tls = "0.0.0.0:8443"
    nodes = ["banyan-peers.scl.svc.cluster.local:7000"]
    open = false
    public_uri = "https://banyan-edge.scl.svc.cluster.local"
    worker_threads = 2

    [coap]
    sessions_max = 200000

    [egress]
    reach = "routable"
    trusted = "/etc/ssl/certs/ca-certificates.crt"

    [limits]
    bodies_bytes_max = 134217728
    connections_max = 40000
    identity_watches_max = 200000

    [mid]
    links = "own"

    [mqtt]
    age_days_max = 90
    drop_overtaken = false
    emqx_topics = true
    queue_messages_max = 1000
    subscriptions_max = 10000

    [node_tls]
    ca = "/etc/banyan/tls/ca.crt"
    certificate = "/etc/banyan/tls/tls.crt"
    key = "/etc/banyan/tls/tls.key"

    [tls]
    certificate = "/etc/banyan/https/tls.crt"
    key = "/etc/banyan/https/tls.key"
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-edge
  namespace: scl
---
apiVersion: v1
data:
  node.toml: |
    admin = "0.0.0.0:9090"
    data = "/var/lib/banyan/node"
    founders = ["banyan-node-0.banyan-peers.scl.svc.cluster.local:7000","banyan-node-1.banyan-peers.scl.svc.cluster.local:7000","banyan-node-2.banyan-peers.scl.svc.cluster.local:7000"]
    join = ["banyan-peers.scl.svc.cluster.local:7000"]
    listen = "0.0.0.0:7000"
    majority_wait_ms = 30000
    replication_factor = 3
    scl_base = "/m2m"
    scl_id = "nscl"
    shards = 64

    [keys]
    kek = "/etc/banyan/kek/kek"

    [storage]
    state_cache_bytes = 1073741824

    [tls]
    ca = "/etc/banyan/tls/ca.crt"
    certificate = "/etc/banyan/tls/tls.crt"
    key = "/etc/banyan/tls/tls.key"
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-node
  namespace: scl
---
apiVersion: apps/v1
kind: Deployment
metadata:
  labels:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-edge
  namespace: scl
spec:
  selector:
    matchLabels:
      app.kubernetes.io/component: edge
      app.kubernetes.io/instance: banyan
      app.kubernetes.io/name: banyan
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
    type: RollingUpdate
  template:
    metadata:
      annotations:
        checksum/config: 6943fc776a939e9c2be96b9ccd9f7c65be5c152d7a11e946b8f3af4f547ab4a8
      labels:
        app.kubernetes.io/component: edge
        app.kubernetes.io/instance: banyan
        app.kubernetes.io/name: banyan
    spec:
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: edge
                  app.kubernetes.io/instance: banyan
                  app.kubernetes.io/name: banyan
              topologyKey: kubernetes.io/hostname
            weight: 100
      automountServiceAccountToken: false
      containers:
      - args:
        - --config=/etc/banyan/config/edge.toml
        - --credentials=/etc/banyan/credentials/credentials.toml
        - --log-json
        command:
        - /usr/bin/banyan-edge
        env:
        - name: RUST_LOG
          value: info
        image: banyan-edge:0.5.0
        imagePullPolicy: IfNotPresent
        lifecycle:
          preStop:
            sleep:
              seconds: 5
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /healthz
            port: admin
          periodSeconds: 10
          timeoutSeconds: 5
        name: edge
        ports:
        - containerPort: 8443
          name: https
          protocol: TCP
        - containerPort: 9091
          name: admin
        readinessProbe:
          failureThreshold: 2
          httpGet:
            path: /readyz
            port: admin
          periodSeconds: 5
          timeoutSeconds: 3
        resources:
          limits:
            memory: 1Gi
          requests:
            cpu: '1'
            memory: 1Gi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - mountPath: /etc/banyan/config
          name: config
          readOnly: true
        - mountPath: /etc/banyan/tls
          name: tls
          readOnly: true
        - mountPath: /etc/banyan/https
          name: https
          readOnly: true
        - mountPath: /etc/banyan/credentials
          name: credentials
          readOnly: true
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: banyan-edge
      terminationGracePeriodSeconds: 90
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/component: edge
            app.kubernetes.io/instance: banyan
            app.kubernetes.io/name: banyan
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - configMap:
          name: banyan-edge
        name: config
      - name: tls
        secret:
          defaultMode: 288
          secretName: banyan-edge-tls
      - name: https
        secret:
          defaultMode: 288
          secretName: banyan-https
      - name: credentials
        secret:
          defaultMode: 288
          secretName: banyan-credentials
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  labels:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-edge
  namespace: scl
spec:
  behavior:
    scaleDown:
      policies:
      - periodSeconds: 60
        type: Pods
        value: 1
      stabilizationWindowSeconds: 600
  maxReplicas: 20
  metrics:
  - resource:
      name: cpu
      target:
        averageUtilization: 70
        type: Utilization
    type: Resource
  - resource:
      name: memory
      target:
        averageValue: 400Mi
        type: AverageValue
    type: Resource
  minReplicas: 3
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: banyan-edge
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  labels:
    app.kubernetes.io/component: ca
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-ca
  namespace: scl
spec:
  ca:
    secretName: banyan-ca
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  labels:
    app.kubernetes.io/component: ca
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-self-signed
  namespace: scl
spec:
  selfSigned: {}
---
apiVersion: batch/v1
kind: Job
metadata:
  annotations:
    helm.sh/hook: pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
  labels:
    app.kubernetes.io/component: leave
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-leave
  namespace: scl
spec:
  backoffLimit: 3
  template:
    metadata:
      labels:
        app.kubernetes.io/component: leave
        app.kubernetes.io/instance: banyan
        app.kubernetes.io/name: banyan
    spec:
      automountServiceAccountToken: false
      containers:
      - args:
        - ctl
        - node
        - leave
        - --from=banyan-node-5.banyan-peers.scl.svc.cluster.local:7000
        - --wait-s=86400
        command:
        - /usr/bin/banyan
        env:
        - name: RUST_LOG
          value: info
        - name: BANYAN_NODE
          value: banyan-peers.scl.svc.cluster.local:7000
        - name: BANYAN_CA
          value: /etc/banyan/tls/ca.crt
        - name: BANYAN_CERTIFICATE
          value: /etc/banyan/tls/tls.crt
        - name: BANYAN_KEY
          value: /etc/banyan/tls/tls.key
        - name: BANYAN_CONNECT_SECONDS
          value: '30'
        image: banyan:0.5.0
        imagePullPolicy: IfNotPresent
        name: leave
        resources:
          limits:
            memory: 256Mi
          requests:
            cpu: 100m
            memory: 128Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - mountPath: /etc/banyan/tls
          name: tls
          readOnly: true
      restartPolicy: Never
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: banyan-node
      volumes:
      - name: tls
        secret:
          defaultMode: 288
          secretName: banyan-node-tls
---
apiVersion: batch/v1
kind: Job
metadata:
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-weight: '-5'
  labels:
    app.kubernetes.io/component: secrets
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-secrets
  namespace: scl
spec:
  backoffLimit: 3
  template:
    metadata:
      labels:
        app.kubernetes.io/component: secrets
        app.kubernetes.io/instance: banyan
        app.kubernetes.io/name: banyan
    spec:
      automountServiceAccountToken: true
      containers:
      - args:
        - secrets
        - --namespace=scl
        - --scl-base=/m2m
        - --kek=banyan-kek
        - --credentials=banyan-credentials
        - --label=app.kubernetes.io/component=secrets
        - --label=app.kubernetes.io/instance=banyan
        - --label=app.kubernetes.io/name=banyan
        - --host=banyan-edge
        - --host=banyan-edge.scl
        - --host=banyan-edge.scl.svc
        - --host=banyan-edge.scl.svc.cluster.local
        command:
        - /usr/bin/banyan
        env:
        - name: RUST_LOG
          value: info
        image: banyan:0.5.0
        imagePullPolicy: IfNotPresent
        name: secrets
        resources:
          limits:
            memory: 256Mi
          requests:
            cpu: 100m
            memory: 128Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
      restartPolicy: Never
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: banyan-secrets
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-edge
  namespace: scl
spec:
  egress:
  - {}
  ingress:
  - ports:
    - port: 8443
      protocol: TCP
  - ports:
    - port: 9091
  podSelector:
    matchLabels:
      app.kubernetes.io/component: edge
      app.kubernetes.io/instance: banyan
      app.kubernetes.io/name: banyan
  policyTypes:
  - Ingress
  - Egress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/component: job
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-jobs
  namespace: scl
spec:
  egress:
  - {}
  podSelector:
    matchExpressions:
    - key: app.kubernetes.io/component
      operator: In
      values:
      - backup
      - leave
      - secrets
      - test
    matchLabels:
      app.kubernetes.io/instance: banyan
      app.kubernetes.io/name: banyan
  policyTypes:
  - Ingress
  - Egress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-node
  namespace: scl
spec:
  egress:
  - ports:
    - port: 7000
    to:
    - podSelector:
        matchLabels:
          app.kubernetes.io/instance: banyan
          app.kubernetes.io/name: banyan
  - ports:
    - port: 53
      protocol: UDP
    - port: 53
      protocol: TCP
  ingress:
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/instance: banyan
          app.kubernetes.io/name: banyan
    ports:
    - port: 7000
  - ports:
    - port: 9090
  podSelector:
    matchLabels:
      app.kubernetes.io/component: node
      app.kubernetes.io/instance: banyan
      app.kubernetes.io/name: banyan
  policyTypes:
  - Ingress
  - Egress
---
apiVersion: v1
kind: Pod
metadata:
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
  labels:
    app.kubernetes.io/component: test
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-test
  namespace: scl
spec:
  automountServiceAccountToken: false
  containers:
  - args:
    - ctl
    - check
    - --edge=https://banyan-edge.scl.svc.cluster.local:443
    command:
    - /usr/bin/banyan
    env:
    - name: RUST_LOG
      value: info
    - name: BANYAN_NODE
      value: banyan-nodes.scl.svc.cluster.local:7000
    - name: BANYAN_CA
      value: /etc/banyan/tls/ca.crt
    - name: BANYAN_CERTIFICATE
      value: /etc/banyan/tls/tls.crt
    - name: BANYAN_KEY
      value: /etc/banyan/tls/tls.key
    - name: BANYAN_CONNECT_SECONDS
      value: '30'
    image: banyan:0.5.0
    imagePullPolicy: IfNotPresent
    name: test
    resources:
      limits:
        memory: 256Mi
      requests:
        cpu: 100m
        memory: 128Mi
    securityContext:
      allowPrivilegeEscalation: false
      capabilities:
        drop:
        - ALL
      readOnlyRootFilesystem: true
    volumeMounts:
    - mountPath: /etc/banyan/tls
      name: tls
      readOnly: true
  restartPolicy: Never
  securityContext:
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    runAsGroup: 65532
    runAsNonRoot: true
    runAsUser: 65532
    seccompProfile:
      type: RuntimeDefault
  serviceAccountName: banyan-node
  volumes:
  - name: tls
    secret:
      defaultMode: 288
      secretName: banyan-node-tls
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-edge
  namespace: scl
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: edge
      app.kubernetes.io/instance: banyan
      app.kubernetes.io/name: banyan
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-node
  namespace: scl
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: node
      app.kubernetes.io/instance: banyan
      app.kubernetes.io/name: banyan
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  labels:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-edge
  namespace: scl
spec:
  podMetricsEndpoints:
  - interval: 30s
    port: admin
    relabelings:
    - sourceLabels:
      - __meta_kubernetes_pod_name
      targetLabel: instance
  selector:
    matchLabels:
      app.kubernetes.io/component: edge
      app.kubernetes.io/instance: banyan
      app.kubernetes.io/name: banyan
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-node
  namespace: scl
spec:
  podMetricsEndpoints:
  - interval: 30s
    port: admin
    relabelings:
    - sourceLabels:
      - __meta_kubernetes_pod_name
      targetLabel: instance
  selector:
    matchLabels:
      app.kubernetes.io/component: node
      app.kubernetes.io/instance: banyan
      app.kubernetes.io/name: banyan
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  labels:
    app.kubernetes.io/component: alerts
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-alerts
  namespace: scl
spec: files/alerts.yaml
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-weight: '-10'
  labels:
    app.kubernetes.io/component: secrets
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-secrets
  namespace: scl
rules:
- apiGroups:
  - ''
  resources:
  - secrets
  verbs:
  - create
- apiGroups:
  - ''
  resourceNames:
  - banyan-kek
  - banyan-credentials
  resources:
  - secrets
  verbs:
  - get
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-weight: '-10'
  labels:
    app.kubernetes.io/component: secrets
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-secrets
  namespace: scl
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: banyan-secrets
subjects:
- kind: ServiceAccount
  name: banyan-secrets
  namespace: scl
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-edge
  namespace: scl
spec:
  ports:
  - appProtocol: https
    name: https
    port: 443
    protocol: TCP
    targetPort: https
  selector:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/name: banyan
  type: ClusterIP
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-nodes
  namespace: scl
spec:
  ports:
  - name: rpc
    port: 7000
    targetPort: rpc
  selector:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/name: banyan
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-peers
  namespace: scl
spec:
  clusterIP: None
  ports:
  - name: rpc
    port: 7000
    targetPort: rpc
  - name: metrics
    port: 9090
    targetPort: admin
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/name: banyan
---
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-edge
  namespace: scl
---
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-node
  namespace: scl
---
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-weight: '-10'
  labels:
    app.kubernetes.io/component: secrets
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-secrets
  namespace: scl
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-node
  namespace: scl
spec:
  minReadySeconds: 15
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  podManagementPolicy: Parallel
  replicas: 5
  selector:
    matchLabels:
      app.kubernetes.io/component: node
      app.kubernetes.io/instance: banyan
      app.kubernetes.io/name: banyan
  serviceName: banyan-peers
  template:
    metadata:
      annotations:
        checksum/config: 4bae0ae545c640ff451febe83832792595b4d31e1e92b47d03090d733e595d7b
      labels:
        app.kubernetes.io/component: node
        app.kubernetes.io/instance: banyan
        app.kubernetes.io/name: banyan
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/component: node
                app.kubernetes.io/instance: banyan
                app.kubernetes.io/name: banyan
            topologyKey: kubernetes.io/hostname
      automountServiceAccountToken: false
      containers:
      - args:
        - node
        - --config=/etc/banyan/config/node.toml
        - --advertise=$(POD_NAME).banyan-peers.scl.svc.cluster.local:7000
        - --zone=$(ZONE)
        - --log-json
        command:
        - /usr/bin/banyan
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: ZONE
          valueFrom:
            fieldRef:
              fieldPath: metadata.labels['topology.kubernetes.io/zone']
        - name: RUST_LOG
          value: info
        - name: BANYAN_NODE
          value: 127.0.0.1:7000
        - name: BANYAN_CA
          value: /etc/banyan/tls/ca.crt
        - name: BANYAN_CERTIFICATE
          value: /etc/banyan/tls/tls.crt
        - name: BANYAN_KEY
          value: /etc/banyan/tls/tls.key
        image: banyan:0.5.0
        imagePullPolicy: IfNotPresent
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /livez
            port: admin
          periodSeconds: 10
          timeoutSeconds: 5
        name: node
        ports:
        - containerPort: 7000
          name: rpc
        - containerPort: 9090
          name: admin
        readinessProbe:
          failureThreshold: 2
          httpGet:
            path: /readyz
            port: admin
          periodSeconds: 5
          timeoutSeconds: 3
        resources:
          limits:
            memory: 4Gi
          requests:
            cpu: '2'
            memory: 4Gi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 120
          httpGet:
            path: /livez
            port: admin
          periodSeconds: 5
        volumeMounts:
        - mountPath: /var/lib/banyan
          name: data
        - mountPath: /etc/banyan/config
          name: config
          readOnly: true
        - mountPath: /etc/banyan/tls
          name: tls
          readOnly: true
        - mountPath: /etc/banyan/kek
          name: kek
          readOnly: true
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: banyan-node
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/component: node
            app.kubernetes.io/instance: banyan
            app.kubernetes.io/name: banyan
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: DoNotSchedule
      volumes:
      - configMap:
          name: banyan-node
        name: config
      - name: tls
        secret:
          defaultMode: 288
          secretName: banyan-node-tls
      - name: kek
        secret:
          defaultMode: 288
          secretName: banyan-kek
  updateStrategy:
    type: RollingUpdate
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      labels:
        app.kubernetes.io/component: node
        app.kubernetes.io/instance: banyan
        app.kubernetes.io/name: banyan
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 200Gi
