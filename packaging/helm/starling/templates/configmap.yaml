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
  config.toml: |
    {{- include "starling.config" . | nindent 4 }}
  {{- with include "starling.siteRules" . }}
  before.sieve: {{ toJson . }}
  {{- end }}
{{- end }}
