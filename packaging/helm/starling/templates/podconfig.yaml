{{- /*
The kubelet writes a changed ConfigMap into the running pods too, where a container that restarts
would read it. So each configuration has a ConfigMap of its own. An earlier one stays in the release
while pods mount it; after that, Helm deletes it at the next upgrade.
*/}}
{{- if include "starling.enabled" .Values }}
{{- $configs := omit (include "starling.mountedConfigs" . | fromJson) (include "starling.name" .) }}
{{- $_ := set $configs (include "starling.configName" .) (include "starling.files" . | fromYaml) }}
{{- range $name, $files := $configs }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "starling.labels" $ | nindent 4 }}
  annotations:
    # Argo CD does not show the pods to the chart. With this, it waits for the end of the rollout.
    argocd.argoproj.io/sync-options: PruneLast=true
immutable: true
data: {{ toJson $files }}
{{- end }}
{{- end }}
