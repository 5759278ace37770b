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
    team: metering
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
    team: metering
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
    team: metering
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
    team: metering
  name: banyan-dashboard-storage
  namespace: scl
---
apiVersion: v1
data:
  devices.csv: |
    type,attribute,parameter
    etsiBattery,standbyTime,X_ACME_Battery.Minutes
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

    [coap]
    linger_ms = 15000
    listen = "0.0.0.0:5683"
    listen_dtls = "0.0.0.0:5684"
    public_host = "coap.example.com"
    resources = "/etc/banyan/config/lwm2m.csv"

    [[coap.keys]]
    entity = "/m2m/applications/meter"
    identity = "meter"
    key = "sesame"

    [[coap.plain]]
    entity = "/m2m/applications/lamp"
    source = "10.0.0.7"

    [console]
    people = "/etc/banyan/console/people.toml"
    read_only = true

    [devices]
    listen = "0.0.0.0:7547"
    listen_udp = "0.0.0.0:3478"
    mapping = "/etc/banyan/config/devices.csv"

    [egress]
    reach = "routable"
    trusted = "/etc/banyan/roots/ca-certificates.crt"

    [limits]
    bodies_bytes_max = 134217728
    proxied_listeners = ["listen","listen_tls"]

    [mid]
    certificate = "/etc/banyan/mid/tls.crt"
    device_ca = "/etc/banyan/mid/ca.crt"
    device_crl = "/etc/banyan/mid/ca.crl"
    key = "/etc/banyan/mid/tls.key"
    listen_bootstrap = "0.0.0.0:8444"
    listen_psk = "0.0.0.0:8445"
    listen_tls = "0.0.0.0:8446"

    [[mid.nodes]]
    node = "000102030405060708090a0b0c0d0e0f"
    serial = "0a"

    [[mid.nodes]]
    node = "000102030405060708090a0b0c0d0e10"
    serial = "0b"

    [mqtt]
    listen = "0.0.0.0:1883"
    listen_tls = "0.0.0.0:8883"
    proxy_protocol = false

    [[mqtt.topics]]
    from = "tele/+/SENSOR"
    to = "+"

    [node_tls]
    ca = "/etc/banyan/tls/ca.crt"
    certificate = "/etc/banyan/tls/tls.crt"
    key = "/etc/banyan/tls/tls.key"

    [tls]
    certificate = "/etc/banyan/https/tls.crt"
    key = "/etc/banyan/https/tls.key"
  lwm2m.csv: |
    resource,type,container,unit
    3325/5700,float,co2,ppm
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
    team: metering
  name: banyan-edge
  namespace: scl
---
apiVersion: v1
data:
  more: 'yes'
kind: ConfigMap
metadata:
  name: banyan-more
---
apiVersion: v1
data:
  node.toml: |
    admin = "0.0.0.0:9090"
    authorities = ["nscl.example.com"]
    data = "/var/lib/banyan/node"
    founders = ["banyan-node-0.banyan-peers.scl.svc.cluster.local:7000","banyan-node-1.banyan-peers.scl.svc.cluster.local:7000","banyan-node-2.banyan-peers.scl.svc.cluster.local:7000"]
    join = ["banyan-peers.scl.svc.cluster.local:7000"]
    listen = "0.0.0.0:7000"
    majority_wait_ms = 30000
    public_uri = "https://nscl.example.com"
    replication_factor = 5
    scl_base = "/m2m"
    scl_id = "nscl"
    shards = 16
    step_down_timeout_ms = 8000

    [delivery]
    give_up_after_ms = 3600000

    [keys]
    kek = "/etc/banyan/kek/kek"

    [storage]
    log_bytes_max = 8589934592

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
    team: metering
  name: banyan-node
  namespace: scl
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: text
---
apiVersion: batch/v1
kind: CronJob
metadata:
  labels:
    app.kubernetes.io/component: backup
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
    team: metering
  name: banyan-backup
  namespace: scl
spec:
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        metadata:
          annotations:
            a: b
          labels:
            app.kubernetes.io/component: backup
            app.kubernetes.io/instance: banyan
            app.kubernetes.io/name: banyan
            team: metering
            tier: jobs
        spec:
          automountServiceAccountToken: false
          containers:
          - args:
            - ctl
            - verify
            - s3://backups/scl/$(POD_NAME)
            command:
            - /usr/bin/banyan
            env:
            - name: RUST_LOG
              value: info
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: AWS_REGION
              value: eu-central-1
            - name: AWS_ENDPOINT_URL
              value: https://store.example.net
            - name: AWS_ACCESS_KEY_ID
              valueFrom:
                secretKeyRef:
                  key: AWS_ACCESS_KEY_ID
                  name: bucket
            - name: AWS_SECRET_ACCESS_KEY
              valueFrom:
                secretKeyRef:
                  key: AWS_SECRET_ACCESS_KEY
                  name: bucket
            - name: SSL_CERT_FILE
              value: /roots/ca.crt
            image: banyan:0.5.0
            imagePullPolicy: IfNotPresent
            name: verify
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
            - mountPath: /roots
              name: roots
          dnsPolicy: Default
          initContainers:
          - args:
            - ctl
            - backup
            - s3://backups/scl/$(POD_NAME)
            command:
            - /usr/bin/banyan
            env:
            - name: RUST_LOG
              value: info
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: AWS_REGION
              value: eu-central-1
            - name: AWS_ENDPOINT_URL
              value: https://store.example.net
            - name: AWS_ACCESS_KEY_ID
              valueFrom:
                secretKeyRef:
                  key: AWS_ACCESS_KEY_ID
                  name: bucket
            - name: AWS_SECRET_ACCESS_KEY
              valueFrom:
                secretKeyRef:
                  key: AWS_SECRET_ACCESS_KEY
                  name: bucket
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
            - name: SSL_CERT_FILE
              value: /roots/ca.crt
            image: banyan:0.5.0
            imagePullPolicy: IfNotPresent
            name: backup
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
            - mountPath: /roots
              name: roots
          nodeSelector:
            jobs: 'yes'
          priorityClassName: low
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
          tolerations:
          - operator: Exists
          volumes:
          - name: tls
            secret:
              defaultMode: 288
              secretName: banyan-node-tls
          - configMap:
              name: roots
            name: roots
  schedule: 17 2 * * *
  startingDeadlineSeconds: 3600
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
    team: metering
  name: banyan-edge
  namespace: scl
spec:
  minReadySeconds: 30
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
        checksum/config: 41fad8f2ae6238004940ed3b6e24b1bb5cfc0adabbd2d3ebcbc6f27fdb78e94e
      labels:
        app.kubernetes.io/component: edge
        app.kubernetes.io/instance: banyan
        app.kubernetes.io/name: banyan
        team: metering
    spec:
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - preference:
              matchExpressions:
              - key: edge
                operator: Exists
            weight: 1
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
        - name: HOOK_TOKEN
          valueFrom:
            secretKeyRef:
              key: token
              name: hooks
        - name: BANYAN_EDGE_DEVICES__HOOK_TOKEN
          value: '''''''$(HOOK_TOKEN)'''''''
        - name: WAKE_PASSWORD
          valueFrom:
            secretKeyRef:
              key: password
              name: wake
        - name: BANYAN_EDGE_DEVICES__WAKE_PASSWORD
          value: '''''''$(WAKE_PASSWORD)'''''''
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
        - containerPort: 6683
          name: one
          protocol: UDP
        - containerPort: 6684
          name: two
          protocol: UDP
        - containerPort: 8444
          name: mid-bootstrap
          protocol: TCP
        - containerPort: 8446
          name: mid-certificate
          protocol: TCP
        - containerPort: 8445
          name: mid-psk
          protocol: TCP
        - containerPort: 7547
          name: devices
          protocol: TCP
        - containerPort: 3478
          name: stun
          protocol: UDP
        - containerPort: 8883
          name: mqtts
          protocol: TCP
        - containerPort: 1883
          name: mqtt
          protocol: TCP
        - containerPort: 5684
          name: coap-dtls
          protocol: UDP
        - containerPort: 5683
          name: coap-udp
          protocol: UDP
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
        - mountPath: /etc/banyan/mid
          name: mid
          readOnly: true
        - mountPath: /etc/banyan/console
          name: console
          readOnly: true
        - mountPath: /etc/banyan/roots
          name: roots
          readOnly: true
      - image: registry.example.com/helper:1.0
        name: helper
        resources:
          limits:
            memory: 16Mi
          requests:
            cpu: 10m
            memory: 16Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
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
          secretName: devices
      - name: mid
        secret:
          defaultMode: 288
          secretName: msbf
      - name: console
        secret:
          defaultMode: 288
          secretName: people
      - configMap:
          name: roots
        name: roots
---
apiVersion: apps/v1
kind: Deployment
metadata:
  labels:
    app.kubernetes.io/component: export
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
    team: metering
  name: banyan-export
  namespace: scl
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: export
      app.kubernetes.io/instance: banyan
      app.kubernetes.io/name: banyan
  strategy:
    type: Recreate
  template:
    metadata:
      annotations:
        a: b
      labels:
        app.kubernetes.io/component: export
        app.kubernetes.io/instance: banyan
        app.kubernetes.io/name: banyan
        team: metering
        tier: jobs
    spec:
      automountServiceAccountToken: false
      containers:
      - args:
        - export
        - '#'
        - --to=s3://lake/readings
        - --every=1h
        - --edge=https://nscl.example.com
        - --metrics=0.0.0.0:9464
        - --token-file=/etc/banyan/token/token
        - --edge-ca=/etc/banyan/ca/ca.crt
        command:
        - /usr/bin/banyan
        env:
        - name: RUST_LOG
          value: info
        - name: AWS_REGION
          value: eu-central-1
        - name: AWS_ENDPOINT_URL
          value: https://store.example.net
        - name: AWS_ACCESS_KEY_ID
          valueFrom:
            secretKeyRef:
              key: AWS_ACCESS_KEY_ID
              name: lake
        - name: AWS_SECRET_ACCESS_KEY
          valueFrom:
            secretKeyRef:
              key: AWS_SECRET_ACCESS_KEY
              name: lake
        - name: SSL_CERT_FILE
          value: /roots/ca.crt
        image: banyan:0.5.0
        imagePullPolicy: IfNotPresent
        livenessProbe:
          httpGet:
            path: /healthz
            port: metrics
        name: export
        ports:
        - containerPort: 9464
          name: metrics
        readinessProbe:
          httpGet:
            path: /metrics
            port: metrics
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
        - mountPath: /etc/banyan/ca
          name: ca
          readOnly: true
        - mountPath: /etc/banyan/token
          name: token
          readOnly: true
        - mountPath: /roots
          name: roots
      dnsPolicy: Default
      nodeSelector:
        jobs: 'yes'
      priorityClassName: low
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: banyan-export
      tolerations:
      - operator: Exists
      volumes:
      - name: ca
        secret:
          defaultMode: 288
          secretName: edge-ca
      - name: token
        secret:
          defaultMode: 288
          secretName: export-token
      - configMap:
          name: roots
        name: roots
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  annotations:
    a: b
  labels:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
    team: metering
  name: banyan-edge
  namespace: scl
spec:
  hostnames:
  - nscl.example.com
  - m2m.example.com
  parentRefs:
  - name: public
    namespace: gateways
  rules:
  - backendRefs:
    - name: banyan-edge
      port: 80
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
    team: metering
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
  maxReplicas: 10
  metrics:
  - resource:
      name: cpu
      target:
        averageUtilization: 70
        type: Utilization
    type: Resource
  minReplicas: 2
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: banyan-edge
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  annotations:
    a: b
  labels:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
    team: metering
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
  - host: m2m.example.com
    http:
      paths:
      - backend:
          service:
            name: banyan-edge
            port:
              name: http
        path: /
        pathType: Prefix
  tls:
  - hosts:
    - nscl.example.com
    secretName: web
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
    team: metering
  name: banyan-leave
  namespace: scl
spec:
  backoffLimit: 3
  template:
    metadata:
      annotations:
        a: b
      labels:
        app.kubernetes.io/component: leave
        app.kubernetes.io/instance: banyan
        app.kubernetes.io/name: banyan
        team: metering
        tier: jobs
    spec:
      automountServiceAccountToken: false
      containers:
      - args:
        - ctl
        - node
        - leave
        - --from=banyan-node-7.banyan-peers.scl.svc.cluster.local:7000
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
        - name: SSL_CERT_FILE
          value: /roots/ca.crt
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
        - mountPath: /roots
          name: roots
      dnsPolicy: Default
      nodeSelector:
        jobs: 'yes'
      priorityClassName: low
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
      tolerations:
      - operator: Exists
      volumes:
      - name: tls
        secret:
          defaultMode: 288
          secretName: banyan-node-tls
      - configMap:
          name: roots
        name: roots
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
    team: metering
  name: banyan-secrets
  namespace: scl
spec:
  backoffLimit: 3
  template:
    metadata:
      annotations:
        a: b
      labels:
        app.kubernetes.io/component: secrets
        app.kubernetes.io/instance: banyan
        app.kubernetes.io/name: banyan
        team: metering
        tier: jobs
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
        - --label=app.kubernetes.io/component=secrets
        - --label=app.kubernetes.io/instance=banyan
        - --label=app.kubernetes.io/name=banyan
        - --host=nscl.example.com
        - --host=m2m.example.com
        - --host=acs.example.com
        - --host=mqtt.example.com
        - --host=banyan-edge
        - --host=banyan-edge.scl
        - --host=banyan-edge.scl.svc
        - --host=banyan-edge.scl.svc.cluster.local
        command:
        - /usr/bin/banyan
        env:
        - name: RUST_LOG
          value: info
        - name: SSL_CERT_FILE
          value: /roots/ca.crt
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
        volumeMounts:
        - mountPath: /roots
          name: roots
      dnsPolicy: Default
      nodeSelector:
        jobs: 'yes'
      priorityClassName: low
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
      tolerations:
      - operator: Exists
      volumes:
      - configMap:
          name: roots
        name: roots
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
    team: metering
  name: banyan-edge
  namespace: scl
spec:
  egress:
  - {}
  ingress:
  - from:
    - ipBlock:
        cidr: 10.0.0.0/8
    - podSelector:
        matchLabels:
          app.kubernetes.io/instance: banyan
          app.kubernetes.io/name: banyan
    ports:
    - port: 8443
      protocol: TCP
    - port: 8080
      protocol: TCP
    - port: 6683
      protocol: UDP
    - port: 6684
      protocol: UDP
    - port: 8444
      protocol: TCP
    - port: 8446
      protocol: TCP
    - port: 8445
      protocol: TCP
    - port: 7547
      protocol: TCP
    - port: 3478
      protocol: UDP
    - port: 8883
      protocol: TCP
    - port: 1883
      protocol: TCP
    - port: 5684
      protocol: UDP
    - port: 5683
      protocol: UDP
  - from:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: monitoring
    - podSelector:
        matchLabels:
          app: oauth2-proxy
    ports:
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
    app.kubernetes.io/component: export
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
    team: metering
  name: banyan-export
  namespace: scl
spec:
  egress:
  - {}
  ingress:
  - from:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: monitoring
    ports:
    - port: 9464
  podSelector:
    matchLabels:
      app.kubernetes.io/component: export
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
    team: metering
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
    team: metering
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
  - ports:
    - port: 443
  ingress:
  - from:
    - podSelector:
        matchExpressions:
        - key: app.kubernetes.io/component
          operator: NotIn
          values:
          - export
        matchLabels:
          app.kubernetes.io/instance: banyan
          app.kubernetes.io/name: banyan
    ports:
    - port: 7000
  - from:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: monitoring
    ports:
    - port: 9090
  - ports:
    - port: 7443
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
    team: metering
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
    - name: SSL_CERT_FILE
      value: /roots/ca.crt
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
    - mountPath: /roots
      name: roots
  dnsPolicy: Default
  nodeSelector:
    jobs: 'yes'
  priorityClassName: low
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
  tolerations:
  - operator: Exists
  volumes:
  - name: tls
    secret:
      defaultMode: 288
      secretName: banyan-node-tls
  - configMap:
      name: roots
    name: roots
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
    team: metering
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
    team: metering
  name: banyan-node
  namespace: scl
spec:
  maxUnavailable: 2
  selector:
    matchLabels:
      app.kubernetes.io/component: node
      app.kubernetes.io/instance: banyan
      app.kubernetes.io/name: banyan
  unhealthyPodEvictionPolicy: AlwaysAllow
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
    release: prometheus
    team: metering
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
    team: metering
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
    team: metering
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
  annotations:
    example.com/lb: udp
  labels:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
    team: metering
  name: banyan-coap
  namespace: scl
spec:
  externalTrafficPolicy: Local
  loadBalancerSourceRanges:
  - 10.0.0.0/8
  ports:
  - name: coap-dtls
    port: 5684
    protocol: UDP
    targetPort: coap-dtls
  - name: coap-udp
    port: 5683
    protocol: UDP
    targetPort: coap-udp
  selector:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/name: banyan
  sessionAffinity: ClientIP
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
    team: metering
  name: banyan-console
  namespace: scl
spec:
  ports:
  - name: console
    port: 9091
    targetPort: admin
  selector:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/name: banyan
---
apiVersion: v1
kind: Service
metadata:
  annotations:
    example.com/lb: sticky
  labels:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
    team: metering
  name: banyan-devices
  namespace: scl
spec:
  externalTrafficPolicy: Local
  loadBalancerSourceRanges:
  - 10.0.0.0/8
  ports:
  - name: devices
    port: 7547
    protocol: TCP
    targetPort: devices
  selector:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/name: banyan
  sessionAffinity: ClientIP
  type: LoadBalancer
---
apiVersion: v1
kind: Service
metadata:
  annotations:
    example.com/lb: sticky
  labels:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
    team: metering
  name: banyan-devices-udp
  namespace: scl
spec:
  externalTrafficPolicy: Local
  loadBalancerSourceRanges:
  - 10.0.0.0/8
  ports:
  - name: stun
    port: 3478
    protocol: UDP
    targetPort: stun
  selector:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/name: banyan
  sessionAffinity: ClientIP
  type: LoadBalancer
---
apiVersion: v1
kind: Service
metadata:
  annotations:
    example.com/lb: external
  labels:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
    team: metering
  name: banyan-edge
  namespace: scl
spec:
  externalTrafficPolicy: Local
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
  - name: one
    port: 6683
    protocol: UDP
    targetPort: one
  - name: two
    nodePort: 30684
    port: 6684
    protocol: UDP
    targetPort: two
  selector:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/name: banyan
  type: NodePort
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
    team: metering
  name: banyan-edge-metrics
  namespace: scl
spec:
  clusterIP: None
  ports:
  - name: metrics
    port: 9091
    targetPort: admin
  selector:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/name: banyan
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/component: export
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
    team: metering
  name: banyan-export-metrics
  namespace: scl
spec:
  clusterIP: None
  ports:
  - name: metrics
    port: 9464
    targetPort: metrics
  selector:
    app.kubernetes.io/component: export
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/name: banyan
---
apiVersion: v1
kind: Service
metadata:
  annotations:
    example.com/lb: internal
  labels:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
    team: metering
  name: banyan-mid
  namespace: scl
spec:
  externalTrafficPolicy: Local
  ports:
  - name: mid-bootstrap
    port: 8444
    protocol: TCP
    targetPort: mid-bootstrap
  - name: mid-certificate
    port: 8446
    protocol: TCP
    targetPort: mid-certificate
  - name: mid-psk
    port: 8445
    protocol: TCP
    targetPort: mid-psk
  selector:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/name: banyan
  type: LoadBalancer
---
apiVersion: v1
kind: Service
metadata:
  annotations:
    example.com/lb: proxy
  labels:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
    team: metering
  name: banyan-mqtt
  namespace: scl
spec:
  externalTrafficPolicy: Local
  loadBalancerSourceRanges:
  - 10.0.0.0/8
  ports:
  - name: mqtts
    port: 8883
    protocol: TCP
    targetPort: mqtts
  - name: mqtt
    port: 1884
    protocol: TCP
    targetPort: mqtt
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
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
    team: metering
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
    team: metering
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
    team: metering
  name: banyan-edge
  namespace: scl
---
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  annotations:
    example.com/role: lake
  labels:
    app.kubernetes.io/component: export
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
    team: metering
  name: banyan-export
  namespace: scl
---
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  annotations:
    example.com/role: backups
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
    team: metering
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
    team: metering
  name: banyan-secrets
  namespace: scl
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  labels:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
    release: prometheus
    team: metering
  name: banyan-edge
  namespace: scl
spec:
  endpoints:
  - interval: 30s
    port: metrics
    relabelings:
    - sourceLabels:
      - __meta_kubernetes_pod_name
      targetLabel: instance
    - action: labeldrop
      regex: pod
  selector:
    matchLabels:
      app.kubernetes.io/component: edge
      app.kubernetes.io/instance: banyan
      app.kubernetes.io/name: banyan
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  labels:
    app.kubernetes.io/component: export
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
    release: prometheus
    team: metering
  name: banyan-export
  namespace: scl
spec:
  endpoints:
  - interval: 30s
    port: metrics
    relabelings:
    - sourceLabels:
      - __meta_kubernetes_pod_name
      targetLabel: instance
    - action: labeldrop
      regex: pod
  selector:
    matchLabels:
      app.kubernetes.io/component: export
      app.kubernetes.io/instance: banyan
      app.kubernetes.io/name: banyan
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: banyan-0.5.0
    release: prometheus
    team: metering
  name: banyan-node
  namespace: scl
spec:
  endpoints:
  - interval: 30s
    port: metrics
    relabelings:
    - sourceLabels:
      - __meta_kubernetes_pod_name
      targetLabel: instance
    - action: labeldrop
      regex: pod
  selector:
    matchLabels:
      app.kubernetes.io/component: node
      app.kubernetes.io/instance: banyan
      app.kubernetes.io/name: banyan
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
    team: metering
  name: banyan-node
  namespace: scl
spec:
  minReadySeconds: 15
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  podManagementPolicy: Parallel
  replicas: 7
  selector:
    matchLabels:
      app.kubernetes.io/component: node
      app.kubernetes.io/instance: banyan
      app.kubernetes.io/name: banyan
  serviceName: banyan-peers
  template:
    metadata:
      annotations:
        checksum/config: 4be7d983908027146dab7124c11a858c08f7ae130683861926305cb2e26ae928
        example.com/a: b
      labels:
        app.kubernetes.io/component: node
        app.kubernetes.io/instance: banyan
        app.kubernetes.io/name: banyan
        team: metering
        tier: data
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
        - --admin=0.0.0.0:9090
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
        - name: A
          value: b
        envFrom:
        - configMapRef:
            name: more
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
        - mountPath: /etc/banyan/handover
          name: handover
      - image: registry.example.com/helper:1.0
        name: helper
        resources:
          limits:
            memory: 16Mi
          requests:
            cpu: 10m
            memory: 16Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
      dnsConfig:
        options:
        - name: ndots
          value: '2'
      hostAliases:
      - hostnames:
        - naf
        ip: 10.0.0.1
      initContainers:
      - image: registry.example.com/helper:1.0
        name: before
        resources:
          limits:
            memory: 16Mi
          requests:
            cpu: 10m
            memory: 16Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
      nodeSelector:
        disk: nvme
      priorityClassName: important
      runtimeClassName: gvisor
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
      tolerations:
      - effect: NoSchedule
        key: dedicated
        operator: Equal
        value: scl
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/component: node
            app.kubernetes.io/instance: banyan
            app.kubernetes.io/name: banyan
        maxSkew: 1
        topologyKey: topology.kubernetes.io/region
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
      - name: handover
        secret:
          secretName: handover
  updateStrategy:
    type: RollingUpdate
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      annotations:
        example.com/tier: gold
      labels:
        app.kubernetes.io/component: node
        app.kubernetes.io/instance: banyan
        app.kubernetes.io/name: banyan
        tier: gold
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 20Gi
      selector:
        matchLabels:
          disk: nvme
      storageClassName: fast
