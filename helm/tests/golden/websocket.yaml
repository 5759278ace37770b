apiVersion: v1
data:
  edge.toml: |
    admin = "0.0.0.0:9091"
    listen = "0.0.0.0:8080"
    listen_tls = "0.0.0.0:8443"
    nodes = ["banyan-peers.scl.svc.cluster.local:7000"]
    open = false
    plaintext_anywhere = true
    plaintext_credentials = true
    public_uri = "https://nscl.example.com"
    worker_threads = 2

    [egress]
    reach = "routable"
    trusted = "/etc/ssl/certs/ca-certificates.crt"

    [limits]
    bodies_bytes_max = 134217728
    proxied_listeners = ["listen","listen_tls","mqtt.listen"]

    [mqtt]
    listen = "0.0.0.0:1883"
    listen_tls = "0.0.0.0:8883"
    proxy_protocol = false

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
    public_uri = "https://nscl.example.com"
    replication_factor = 3
    scl_base = "/m2m"
    scl_id = "nscl"
    shards = 16

    [keys]
    kek = "/etc/banyan/kek/kek"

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
  minReadySeconds: 30
  replicas: 2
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
        checksum/config: 144d80dd8fe62101009404af99eabc0729e31239d4c18a32e484709c98f458bd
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
              seconds: 30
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
        - containerPort: 8080
          name: http
          protocol: TCP
        - containerPort: 8883
          name: mqtts
          protocol: TCP
        - containerPort: 1883
          name: mqtt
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
            memory: 512Mi
          requests:
            cpu: 250m
            memory: 512Mi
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
      terminationGracePeriodSeconds: 55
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
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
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
  hostnames:
  - nscl.example.com
  parentRefs:
  - name: public
  rules:
  - backendRefs:
    - name: banyan-edge
      port: 80
  - backendRefs:
    - name: banyan-mqtt-ingress
      port: 1883
    matches:
    - path:
        type: Exact
        value: /mqtt
---
apiVersion: networking.k8s.io/v1
kind: Ingress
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
  rules:
  - host: nscl.example.com
    http:
      paths:
      - backend:
          service:
            name: banyan-edge
            port:
              name: http
        path: /
        pathType: Prefix
      - backend:
          service:
            name: banyan-mqtt-ingress
            port:
              name: mqtt
        path: /mqtt
        pathType: Exact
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
        - --from=banyan-node-3.banyan-peers.scl.svc.cluster.local:7000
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
        - --node-tls=banyan-node-tls
        - --edge-tls=banyan-edge-tls
        - --https=banyan-https
        - --kek=banyan-kek
        - --credentials=banyan-credentials
        - --label=app.kubernetes.io/component=secrets
        - --label=app.kubernetes.io/instance=banyan
        - --label=app.kubernetes.io/name=banyan
        - --host=nscl.example.com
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
    - --edge=http://banyan-edge.scl.svc.cluster.local:80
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
  - banyan-node-tls
  - banyan-edge-tls
  - banyan-https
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
  - appProtocol: http
    name: http
    port: 80
    protocol: TCP
    targetPort: http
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
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
  name: banyan-mqtt
  namespace: scl
spec:
  externalTrafficPolicy: Local
  ports:
  - name: mqtts
    nodePort: 30883
    port: 8883
    protocol: TCP
    targetPort: mqtts
  selector:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/name: banyan
  type: LoadBalancer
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
  name: banyan-mqtt-ingress
  namespace: scl
spec:
  ports:
  - name: mqtt
    port: 1883
    protocol: TCP
    targetPort: mqtt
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
  replicas: 3
  selector:
    matchLabels:
      app.kubernetes.io/component: node
      app.kubernetes.io/instance: banyan
      app.kubernetes.io/name: banyan
  serviceName: banyan-peers
  template:
    metadata:
      annotations:
        checksum/config: 180dc33355e2981753816bdc5aac01175b1da719aa449348c5f74d7794511d0c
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
            memory: 1Gi
          requests:
            cpu: 500m
            memory: 1Gi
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
        whenUnsatisfiable: ScheduleAnyway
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
          storage: 20Gi
