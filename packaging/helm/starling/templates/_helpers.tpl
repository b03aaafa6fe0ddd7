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

{{/*
"true" unless the key enabled of these values is false. The key is missing after
`helm upgrade --reuse-values` from a chart that did not have it; so may be each other newer key.
*/}}
{{- define "starling.enabled" -}}
{{- if ne (toString .enabled) "false" }}true{{ end -}}
{{- end }}

{{/* The fields of a Service that choose between IPv4, IPv6 and both. */}}
{{- define "starling.ipFamilies" -}}
{{- with .Values.service.ipFamilyPolicy }}
ipFamilyPolicy: {{ . }}
{{- end }}
{{- with .Values.service.ipFamilies }}
ipFamilies: {{ toJson . }}
{{- end }}
{{- end }}

{{/* The fields of a Service that expose it. The arguments are the name of its values, and these. */}}
{{- define "starling.exposure" -}}
{{- $key := first . -}}
{{- $service := last . -}}
type: {{ $service.type }}
{{- if ne $service.type "ClusterIP" }}
externalTrafficPolicy: {{ $service.externalTrafficPolicy }}
{{- end }}
{{- with $service.loadBalancerIP }}
loadBalancerIP: {{ quote . }}
{{- end }}
{{- range $field := list "loadBalancerClass" "loadBalancerSourceRanges" }}
{{- with get $service $field }}
{{- if ne $service.type "LoadBalancer" }}{{ fail (printf "%s.%s: needs %s.type=LoadBalancer" $key $field $key) }}{{ end }}
{{ $field }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{/* The port of console.listen. Empty if the console is off, or cannot be reached from other pods. */}}
{{- define "starling.consolePort" -}}
{{- $listen := dig "console" "listen" "" (fromToml .Values.config) | toString -}}
{{- if regexMatch `^(|0\.0\.0\.0|\[::\]):[0-9]+$` $listen }}{{ splitList ":" $listen | last }}{{ end -}}
{{- end }}
