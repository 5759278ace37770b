# For AWS with the AWS Load Balancer Controller, in addition to your other values. The cloud provider rejects a load balancer with
# `sessionAffinity: ClientIP`, so a Network Load Balancer that targets the pods keeps each source address at one edge instead.
edge:
  devices:
    service: &sticky
      annotations:
        service.beta.kubernetes.io/aws-load-balancer-type: external
        service.beta.kubernetes.io/aws-load-balancer-nlb-target-type: ip
        service.beta.kubernetes.io/aws-load-balancer-scheme: internet-facing
        service.beta.kubernetes.io/aws-load-balancer-target-group-attributes: stickiness.enabled=true,stickiness.type=source_ip,preserve_client_ip.enabled=true
      spec: {sessionAffinity: None}
  coap:
    service: *sticky
