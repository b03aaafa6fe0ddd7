{{- if and (include "starling.enabled" .Values) .Values.tls.issuerRef }}
{{- if not .Values.tls.dnsNames }}{{ fail "tls.dnsNames: cert-manager needs the names of the server" }}{{ end }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "starling.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "starling.labels" . | nindent 4 }}
spec:
  secretName: {{ include "starling.tlsSecret" . | quote }}
  issuerRef: {{ toJson .Values.tls.issuerRef }}
  dnsNames: {{ toJson .Values.tls.dnsNames }}
{{- end }}
