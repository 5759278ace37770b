{{- if .Values.backup.enabled }}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "banyan.metadata" (dict "root" . "component" "backup" "name" "backup") | nindent 2 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  {{- if .Values.restore.readOnly }}
  # The backups of a rehearsal would look like production's.
  suspend: true
  {{- end }}
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 3600
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        metadata:
          {{- include "banyan.podMetadata" (dict "root" . "component" "backup" "values" .Values.jobs) | nindent 10 }}
        spec:
          serviceAccountName: {{ include "banyan.nodeServiceAccount" . }}
          {{- /* A backup fails if its directory already contains one, even if only the verification failed, so a new pod needs a
                 new directory. If the directory is named after the job, the pod is kept and only the failed container restarts. */}}
          {{- $isJob := eq (dig "folder" "pod" .Values.backup) "job" }}
          {{- $variable := ternary "JOB_NAME" "POD_NAME" $isJob }}
          {{- $field := ternary "metadata.labels['batch.kubernetes.io/job-name']" "metadata.name" $isJob }}
          {{- $place := printf "%s/$(%s)" (trimSuffix "/" .Values.backup.place) $variable }}
          {{- $folder := dict "name" $variable "valueFrom" (dict "fieldRef" (dict "fieldPath" $field)) }}
          {{- $env := printf "%s\n%s" (toYaml (list $folder)) (include "banyan.storeEnv" . | trim) | trim }}
          {{- $ctl := include "banyan.jobCtlEnv" (dict "root" . "node" (include "banyan.nodes" .)) }}
          {{- $containers := list (dict "name" "backup" "env" (printf "%s\n%s" $env $ctl) "args" (list "ctl" "backup" $place)) }}
          {{- if .Values.backup.verify }}
          {{- $containers = append $containers (dict "name" "verify" "env" $env "args" (list "ctl" "verify" $place)) }}
          {{- end }}
          {{- include "banyan.jobPodSpec" (dict "root" . "containers" $containers "restart" (ternary "OnFailure" "Never" $isJob)) | nindent 10 }}
{{- end }}
