apiVersion: apps/v1
kind: Deployment
metadata:
  labels:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: banyan-0.4.0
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
        checksum/config: 943547ff7e7feea725dd1adb08dfdee47f36a33cab171d04eaf9c2b7250813cb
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
        image: banyan-edge:0.4.0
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
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: banyan-0.4.0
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
              name: bucket
        - name: AWS_SECRET_ACCESS_KEY
          valueFrom:
            secretKeyRef:
              key: AWS_SECRET_ACCESS_KEY
              name: bucket
        - name: SSL_CERT_FILE
          value: /roots/ca.crt
        image: banyan:0.4.0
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
      serviceAccountName: banyan-node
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
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: banyan-0.4.0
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
  annotations:
    example.com/lb: sticky
  labels:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: banyan-0.4.0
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
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: banyan-0.4.0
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
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: banyan-0.4.0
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
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: banyan-0.4.0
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
  annotations:
    example.com/lb: internal
  labels:
    app.kubernetes.io/component: edge
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: banyan-0.4.0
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
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: banyan-0.4.0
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
    port: 1883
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
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: banyan-0.4.0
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
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: banyan-0.4.0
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
apiVersion: apps/v1
kind: StatefulSet
metadata:
  labels:
    app.kubernetes.io/component: node
    app.kubernetes.io/instance: banyan
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: banyan
    app.kubernetes.io/part-of: banyan
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: banyan-0.4.0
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
        image: banyan:0.4.0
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
