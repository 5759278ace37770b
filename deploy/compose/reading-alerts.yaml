# Example rules for the job `banyan-readings`. Adapt the names and thresholds to your fleet.
groups:
  - name: readings
    rules:
      - alert: TemperatureHigh
        expr: banyan_reading_max{name="temperature"} > 80
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.container }} has measured {{ $value }}"
      - alert: MeterSilent
        expr: time() - max by (container) (banyan_reading_timestamp_seconds) > 3600
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.container }} has sent no reading for more than an hour"
