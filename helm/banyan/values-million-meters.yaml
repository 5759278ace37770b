# Sizes the production values for a year of quarter-hour values from a million meters (docs/capacity.md).
#
#   helm install banyan helm/banyan -f helm/banyan/values-production.yaml -f helm/banyan/values-million-meters.yaml -f yours.yaml
node:
  replicas: 15
  config:
    # Shards split by their uncompressed size. 256 GiB keeps their number at 64.
    placement: {split_above_bytes: 274877906944}

edge:
  # Enough for meters that stay connected.
  autoscaling: {maxReplicas: 50}
  config:
    # Keeps MQTT messages for a year. Meters that use HTTP set maxInstanceAge on their containers.
    mqtt: {age_days_max: 366}
