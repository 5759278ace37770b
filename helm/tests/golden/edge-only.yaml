apiVersion: v1
data:
  edge.toml: |
    admin = "[::]:9091"
    listen_tls = "[::]:8443"
    nodes = ["node-0.example.net:7000","node-1.example.net:7000"]
    open = false
    worker_threads = 2

    [egress]
    reach = "routable"
    trusted = "/etc/ssl/certs/ca-certificates.crt"

    [limits]
    bodies_bytes_max = 134217728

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
        checksum/config: 0e343c2dc890a1fdd26cfda9470b4b3691cbdcacb941e685da078482d7ea45b2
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
          secretName: edge
      - name: https
        secret:
          defaultMode: 288
          secretName: https
      - name: credentials
        secret:
          defaultMode: 288
          secretName: banyan-credentials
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
  externalTrafficPolicy: Local
  ipFamilyPolicy: PreferDualStack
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
  type: LoadBalancer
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
