# For mail clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "starling.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "starling.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  {{- if ne .Values.service.type "ClusterIP" }}
  externalTrafficPolicy: {{ .Values.service.externalTrafficPolicy }}
  {{- end }}
  {{- with .Values.service.loadBalancerIP }}
  loadBalancerIP: {{ quote . }}
  {{- end }}
  ports:
    {{- range $protocol, $port := .Values.service.ports }}
    {{- if $port }}
    - { name: {{ $protocol }}, port: {{ $port }}, targetPort: {{ $protocol }} }
    {{- end }}
    {{- end }}
  selector:
    {{- include "starling.selector" . | nindent 4 }}
---
# Nodes find each other by this name, before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "starling.name" . }}-nodes
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "starling.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  ports:
    - { name: gossip, port: 7946 }
    - { name: gossip-udp, port: 7946, protocol: UDP }
    - { name: stream, port: 7947 }
  selector:
    {{- include "starling.selector" . | nindent 4 }}
{{- if include "starling.internalPorts" . }}
---
# For mail servers inside of the cluster.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "starling.name" . }}-internal
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "starling.labels" . | nindent 4 }}
spec:
  ports:
    {{- range $protocol, $port := include "starling.internalPorts" . | fromYaml }}
    - { name: {{ $protocol }}, port: {{ $port }}, targetPort: {{ $protocol }} }
    {{- end }}
  selector:
    {{- include "starling.selector" . | nindent 4 }}
{{- end }}
