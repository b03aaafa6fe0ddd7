{{- if include "starling.enabled" .Values }}
{{- $defaults := dict "type" "ClusterIP" "port" 443 "externalTrafficPolicy" "Local" "annotations" dict }}
{{- $service := merge (deepCopy (.Values.consoleService | default dict)) $defaults }}
{{- $target := include "starling.consolePort" . }}
{{- if and (not $target) (ne $service.type "ClusterIP") }}
  {{- fail "consoleService.type: config needs a console that other pods can reach, such as console.listen = ':8443'" }}
{{- end }}
{{- if and $service.nodePort (eq $service.type "ClusterIP") }}
  {{- fail "consoleService.nodePort: needs consoleService.type=NodePort or LoadBalancer" }}
{{- end }}
{{- if $target }}
{{- include "starling.checkService" (list . (print (include "starling.name" .) "-console") $service) }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "starling.name" . }}-console
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "starling.labels" . | nindent 4 }}
  annotations: {{ toJson $service.annotations }}
spec:
  {{- include "starling.exposure" (list "consoleService" $service) | nindent 2 }}
  {{- include "starling.ipFamilies" . | nindent 2 }}
  # Without a database, a login to the console is valid only on its node.
  sessionAffinity: ClientIP
  ports:
    - name: https
      port: {{ $service.port }}
      targetPort: {{ $target }}
      {{- with $service.nodePort }}
      nodePort: {{ . }}
      {{- end }}
  selector:
    {{- include "starling.selector" . | nindent 4 }}
{{- end }}
{{- end }}
