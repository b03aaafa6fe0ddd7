{{- if include "starling.enabled" .Values }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "starling.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "starling.labels" . | nindent 4 }}
  annotations:
    # The next upgrade sees by this whether the value was lowered, also without the StatefulSet.
    starling/replicas: {{ .Values.replicas | toString | quote }}
data:
  {{- /* Pods of the charts up to 0.18.0 mount this ConfigMap. Later ones do not: see podconfig.yaml. */}}
  {{- with get (include "starling.mountedConfigs" . | fromJson) (include "starling.name" .) }}
  {{- toJson . | nindent 2 }}
  {{- else }}
  {{- include "starling.files" . | nindent 2 }}
  {{- end }}
{{- end }}
