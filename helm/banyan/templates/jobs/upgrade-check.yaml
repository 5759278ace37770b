{{- /* Skip the check if the release has no nodes yet or Helm cannot see its StatefulSet. Helm may reuse values from an older
       chart that lacks `upgradeCheck`. */}}
{{- $canAsk := include "banyan.hasOption" (dict "root" . "option" "ctl status --expect-all") }}
{{- if and .Values.node.enabled $canAsk (dig "upgradeCheck" "enabled" true .Values.node) (include "banyan.nodeSetsNow" . | fromJson) }}
# Rejects an upgrade while a member is unresponsive. Kubernetes replaces the pods of a Parallel StatefulSet even if others are
# down, and one failed machine plus one replaced pod are two of three replicas.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "banyan.metadata" (dict "root" . "component" "test" "name" "upgrade-check") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade
    # Runs after the Secrets job and before the leave job.
    helm.sh/hook-weight: "-3"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    # Helm 4 prints the reason for a rejection; with Helm 3, it is in the job's log.
    helm.sh/hook-output-log-policy: hook-failed
spec:
  # Fail immediately. If a member was only restarting, the operator repeats the upgrade.
  backoffLimit: 0
  template:
    metadata:
      {{- /* The installed release's network policies are still in force, and they already allow this component. */}}
      {{- include "banyan.podMetadata" (dict "root" . "component" "test" "values" .Values.jobs) | nindent 6 }}
    spec:
      serviceAccountName: {{ include "banyan.nodeServiceAccount" . }}
      {{- /* Any node can report unresponsive members, even if it is not ready. The first container has the long connect timeout
             that a new pod needs under network policies. With the same timeout, the second would wait that long for each
             unresponsive member. */}}
      {{- $node := printf "%s:7000" (include "banyan.peers" .) }}
      {{- $wait := dict "name" "wait" "env" (include "banyan.jobCtlEnv" (dict "root" . "node" $node)) "args" (list "ctl" "status" "--here") }}
      {{- $env := printf "%s\n%s" (include "banyan.ctlEnv" (dict "root" . "node" $node)) (dict "name" "BANYAN_CONNECT_SECONDS" "value" "5" | list | toYaml) }}
      {{- $check := dict "name" "check" "env" $env "args" (list "ctl" "status" "--expect-all") }}
      {{- include "banyan.jobPodSpec" (dict "root" . "containers" (list $wait $check)) | nindent 6 }}
{{- end }}
