{{- if and (include "starling.enabled" .Values) .Values.autoscaling.maxReplicas }}
{{- if lt (int .Values.autoscaling.maxReplicas) (int .Values.replicas) }}{{ fail "autoscaling.maxReplicas: must not be less than replicas" }}{{ end }}
{{- if not .Values.replicas }}{{ fail "replicas: autoscaling needs at least 1" }}{{ end }}
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ include "starling.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "starling.labels" . | nindent 4 }}
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: StatefulSet, name: {{ include "starling.name" . }} }
  minReplicas: {{ .Values.replicas }}
  maxReplicas: {{ .Values.autoscaling.maxReplicas }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: { type: Utilization, averageUtilization: {{ .Values.autoscaling.cpuPercent }} }
  behavior:
    # Clients that move log in again. This short load must not add nodes, or remove them in a row.
    scaleUp:
      stabilizationWindowSeconds: {{ min 3600 (add .Values.drainSeconds 60) }}
    scaleDown:
      stabilizationWindowSeconds: 900
      policies: [{ type: Pods, value: 1, periodSeconds: 600 }]
{{- end }}
