{{- if include "starling.enabled" .Values }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "starling.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "starling.labels" . | nindent 4 }}
data:
  config.toml: |
    {{- include "starling.config" . | nindent 4 }}
{{- end }}
