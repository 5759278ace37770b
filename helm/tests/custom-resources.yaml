# The `spec` of objects that are not Kubernetes' own, as far as the chart writes it.
cert-manager.io/v1/Issuer:
  type: object
  properties:
    selfSigned: {type: object, additionalProperties: false}
    ca: {type: object, additionalProperties: false, required: [secretName], properties: {secretName: {type: string}}}
  additionalProperties: false
  minProperties: 1
  maxProperties: 1

cert-manager.io/v1/Certificate:
  type: object
  required: [secretName, issuerRef]
  additionalProperties: false
  properties:
    secretName: {type: string}
    secretTemplate: {type: object, additionalProperties: false, properties: {labels: {type: object, additionalProperties: {type: string}}}}
    issuerRef:
      type: object
      required: [name]
      additionalProperties: false
      properties: {name: {type: string}, kind: {enum: [Issuer, ClusterIssuer]}, group: {type: string}}
    isCA: {type: boolean}
    commonName: {type: string, maxLength: 64}
    dnsNames: {type: array, minItems: 1, items: {type: string}}
    duration: {type: string, pattern: "^([0-9]+h)?([0-9]+m)?([0-9]+s)?$"}
    usages: {type: array, items: {enum: [digital signature, server auth, client auth]}}
    privateKey:
      type: object
      additionalProperties: false
      properties:
        algorithm: {enum: [RSA, ECDSA, Ed25519]}
        size: {type: integer}
        rotationPolicy: {enum: [Never, Always]}

gateway.networking.k8s.io/v1/HTTPRoute:
  type: object
  additionalProperties: false
  required: [parentRefs, rules]
  properties:
    parentRefs: {type: array, minItems: 1, items: {type: object, required: [name]}}
    hostnames: {type: array, items: {type: string}}
    rules:
      type: array
      items:
        type: object
        additionalProperties: false
        properties:
          matches:
            type: array
            items:
              type: object
              additionalProperties: false
              properties:
                path: {type: object, additionalProperties: false, properties: {type: {enum: [Exact, PathPrefix]}, value: {type: string}}}
          backendRefs:
            type: array
            items:
              type: object
              additionalProperties: false
              required: [name, port]
              properties: {name: {type: string}, port: {type: integer}}

monitoring.coreos.com/v1/PodMonitor: &monitor
  type: object
  required: [selector]
  additionalProperties: false
  properties:
    selector: {type: object, required: [matchLabels]}
    podMetricsEndpoints: &endpoints
      type: array
      minItems: 1
      items:
        type: object
        additionalProperties: false
        required: [port]
        properties:
          port: {type: string}
          interval: {type: string, pattern: "^[0-9]+(ms|s|m|h)$"}
          relabelings: {type: array, items: {type: object}}

monitoring.coreos.com/v1/ServiceMonitor:
  <<: *monitor
  properties: {selector: {type: object, required: [matchLabels]}, endpoints: *endpoints}

monitoring.coreos.com/v1/PrometheusRule:
  type: object
  required: [groups]
  additionalProperties: false
  properties:
    groups:
      type: array
      minItems: 1
      items: {type: object, required: [name, rules], properties: {rules: {type: array, minItems: 1}}}

# Chaos Mesh 2, for docs/chaos.
chaos-mesh.org/v1alpha1/PodChaos:
  type: object
  required: [action, mode, selector]
  additionalProperties: false
  properties:
    action: {enum: [pod-kill, pod-failure, container-kill]}
    containerNames: &names {type: array, minItems: 1, items: {type: string}}
    duration: &duration {type: string, pattern: "^([0-9]+(ms|s|m|h))+$"}
    mode: &mode {enum: [one, all, fixed, fixed-percent, random-max-percent]}
    selector: &pods
      type: object
      additionalProperties: false
      minProperties: 1
      properties:
        labelSelectors: {type: object, additionalProperties: {type: string}}
        expressionSelectors:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [key, operator, values]
            properties: {key: {type: string}, operator: {enum: [In, NotIn]}, values: *names}

chaos-mesh.org/v1alpha1/IOChaos:
  type: object
  required: [action, mode, selector, volumePath]
  additionalProperties: false
  properties:
    action: {enum: [latency, fault]}
    containerNames: *names
    delay: *duration
    duration: *duration
    errno: {type: integer}
    methods: {type: array, items: {enum: [read, write, flush, fsync]}}
    mode: *mode
    selector: *pods
    volumePath: {type: string}

chaos-mesh.org/v1alpha1/TimeChaos:
  type: object
  required: [mode, selector, timeOffset]
  additionalProperties: false
  properties:
    clockIds: {type: array, items: {enum: [CLOCK_REALTIME, CLOCK_MONOTONIC]}}
    containerNames: *names
    duration: *duration
    mode: *mode
    selector: *pods
    timeOffset: {type: string, pattern: "^-?([0-9]+(ms|s|m|h))+$"}

chaos-mesh.org/v1alpha1/NetworkChaos:
  type: object
  required: [action, mode, selector]
  additionalProperties: false
  properties:
    action: {enum: [partition, netem]}
    delay:
      type: object
      required: [latency]
      additionalProperties: false
      properties: {latency: *duration, jitter: *duration, correlation: {type: string}}
    direction: {enum: [to, from, both]}
    duration: *duration
    loss: {type: object, required: [loss], additionalProperties: false, properties: {loss: {type: string}, correlation: {type: string}}}
    mode: *mode
    selector: *pods
    target: {type: object, required: [mode, selector], additionalProperties: false, properties: {mode: *mode, selector: *pods}}
