{{- if include "starling.enabled" .Values }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "starling.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "starling.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  # Without the database no pod is ready, and machines must still be able to be drained.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "starling.selector" . | nindent 6 }}
{{- end }}
