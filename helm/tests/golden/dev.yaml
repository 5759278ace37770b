apiVersion: v1
data:
  edge.toml: |
    admin = "0.0.0.0:9091"
    listen = "0.0.0.0:8080"
    nodes = ["banyan-peers.scl.svc.cluster.local:7000"]
    open = true
    plaintext = true
    plaintext_anywhere = true
    plaintext_credentials = true
    public_uri = "http://banyan-edge.scl.svc.cluster.local"
    worker_threads = 2

    [egress]
    reach = "routable"
    trusted = "/etc/ssl/certs/ca-certificates.crt"

    [limits]
    bodies_bytes_max = 134217728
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
    founders = ["banyan-node-0.banyan-peers.scl.svc.cluster.local:7000"]
    join = ["banyan-peers.scl.svc.cluster.local:7000"]
    listen = "0.0.0.0:7000"
    majority_wait_ms = 30000
    plaintext = true
    replication_factor = 3
    scl_base = "/m2m"
    scl_id = "nscl"
    shards = 16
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
  replicas: 1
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
        checksum/config: 8493668c99877d2dbbe80a5bc87c282dea42148e00974ade1bad40e54dc522c9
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
        - containerPort: 8080
          name: http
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
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: banyan-edge
      terminationGracePeriodSeconds: 30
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
        - --from=banyan-node-1.banyan-peers.scl.svc.cluster.local:7000
        - --wait-s=86400
        command:
        - /usr/bin/banyan
        env:
        - name: RUST_LOG
          value: info
        - name: BANYAN_NODE
          value: banyan-peers.scl.svc.cluster.local:7000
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
  podManagementPolicy: Parallel
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: node
      app.kubernetes.io/instance: banyan
      app.kubernetes.io/name: banyan
  serviceName: banyan-peers
  template:
    metadata:
      annotations:
        checksum/config: f770250926c90115151e78cfce16bf734a1e2657908b7f8e34473b755bad20ed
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
            memory: 512Mi
          requests:
            cpu: 100m
            memory: 512Mi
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
      - emptyDir:
          sizeLimit: 2Gi
        name: data
  updateStrategy:
    type: RollingUpdate
