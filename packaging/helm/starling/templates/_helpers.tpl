{{/* The name of the StatefulSet. Kubernetes adds 11 characters in a label of at most 63. */}}
{{- define "starling.name" -}}
{{- if regexMatch "^[0-9]" .Release.Name }}{{ fail "the name of the release must begin with a letter, as the names of Services do" }}{{ end -}}
{{- ternary .Release.Name (printf "%s-starling" .Release.Name) (contains "starling" .Release.Name) | replace "." "-" | trunc 52 | trimSuffix "-" -}}
{{- end }}

{{- define "starling.selector" -}}
app.kubernetes.io/name: starling
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "starling.labels" -}}
{{ include "starling.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "starling.tlsSecret" -}}
{{- .Values.tls.secretName | default (printf "%s-tls" (include "starling.name" .)) -}}
{{- end }}

{{/* The ports for mail servers, by protocol. Each exists only if config says who may connect. */}}
{{- define "starling.internalPorts" -}}
{{- $given := fromToml .Values.config -}}
{{- if dig "lmtp" "trusted" nil $given }}
lmtp: 24
{{- end }}
{{- if dig "sasl" "trusted" nil $given }}
sasl: 12345
{{- end }}
{{- end }}

{{/* All ports of the Services. A node listens 10000 higher, which needs no capability. */}}
{{- define "starling.ports" -}}
{{- include "starling.internalPorts" . }}
{{- range $protocol, $port := .Values.service.ports }}
{{- if $port }}
{{ $protocol }}: {{ $port }}
{{- end }}
{{- end }}
{{- end }}
