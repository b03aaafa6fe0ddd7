{{- if include "starling.enabled" .Values }}
{{- include "starling.checkVolume" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "starling.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "starling.labels" . | nindent 4 }}
spec:
  {{- with include "starling.replicas" . }}
  replicas: {{ . }}
  {{- end }}
  serviceName: {{ include "starling.name" . }}-nodes
  # In front of a pool, the first node is not ready until the second one votes.
  podManagementPolicy: Parallel
  # Load balancers must have noticed a new pod before the next one stops.
  minReadySeconds: 10
  selector:
    matchLabels:
      {{- include "starling.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "starling.labels" . | nindent 8 }}
        {{- range $label, $value := .Values.podLabels }}
        {{- if hasKey (include "starling.labels" $ | fromYaml) $label }}{{ fail (printf "podLabels: the chart sets %s" $label) }}{{ end }}
        {{ quote $label }}: {{ quote $value }}
        {{- end }}
      annotations:
        checksum/config: {{ print (include "starling.config" .) (include "starling.siteRules" .) | sha256sum | quote }}
        {{- range $annotation, $value := .Values.podAnnotations }}
        {{- if eq $annotation "checksum/config" }}{{ fail "podAnnotations: the chart sets checksum/config" }}{{ end }}
        {{ quote $annotation }}: {{ quote $value }}
        {{- end }}
    spec:
      {{- $pod := include "starling.pod" . | fromYaml }}
      {{- range $list, $taken := dict "containers" (list "starling") "volumes" (list "config" "secrets" "tls" "tmp" "data") }}
        {{- range get $.Values.podSpec $list | default list }}
          {{- if has .name $taken }}{{ fail (printf "podSpec.%s: the chart uses the name %s" $list .name) }}{{ end }}
          {{- $_ := set $pod $list (append (get $pod $list) .) }}
        {{- end }}
      {{- end }}
      {{- include "starling.checkMounts" $pod }}
      {{- mergeOverwrite $pod (omit .Values.podSpec "containers" "volumes") | toYaml | nindent 6 }}
  {{- with .Values.data.size }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $.Values.data.storageClassName }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ quote . }}
  {{- end }}
{{- end }}

{{- define "starling.pod" }}
automountServiceAccountToken: false
enableServiceLinks: false
{{- /* Templates can parse a duration only by adding it to a date. */}}
{{- $server := dig "server" (dict) (fromToml .Values.config) }}
{{- $shutdown := dig "shutdown_timeout" "0s" $server | toString }}
{{- $key := "shutdown_timeout" }}
{{- if regexMatch "^0[a-z]*$" $shutdown }}
{{- $shutdown = dig "grace_period" "30s" $server | toString }}
{{- $key = "grace_period" }}
{{- end }}
{{- if regexMatch "^(env|file):" $shutdown }}{{ fail (printf "config: write server.%s as a duration: the chart needs it for the grace period" $key) }}{{ end }}
{{- $seconds := toDate "2006-01-02Z07" "1970-01-01Z" | mustDateModify $shutdown | unixEpoch }}
terminationGracePeriodSeconds: {{ add .Values.drainSeconds $seconds 25 }}
securityContext:
  runAsNonRoot: true
  runAsUser: 990
  runAsGroup: 990
  fsGroup: 990
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
topologySpreadConstraints:
  {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
  - topologyKey: {{ . }}
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels:
        {{- include "starling.selector" $ | nindent 8 }}
  {{- end }}
containers:
  - name: starling
    image: {{ quote .Values.image }}
    args: [serve]
    env:
      - name: POD_IP
        valueFrom:
          fieldRef: { fieldPath: status.podIP }
      {{- range .Values.env }}
      {{- if eq .name "POD_IP" }}{{ fail "env: the chart sets POD_IP" }}{{ end }}
      - {{ toJson . }}
      {{- end }}
    {{- with .Values.envFrom }}
    envFrom: {{ toJson . }}
    {{- end }}
    ports:
      {{- range $protocol, $port := include "starling.ports" . | fromYaml }}
      - { name: {{ $protocol }}, containerPort: {{ add 10000 $port }} }
      {{- end }}
      - { name: admin, containerPort: 8993 }
    # /healthz also answers while the node waits for the database or changes its schema.
    livenessProbe:
      httpGet: { path: /healthz, port: admin }
      timeoutSeconds: 5
      failureThreshold: 6
      terminationGracePeriodSeconds: 10 # a node that hangs cannot drain
    readinessProbe:
      httpGet: { path: /readyz, port: admin }
      periodSeconds: 2
      timeoutSeconds: 3
      failureThreshold: 2
    resources: {{ toJson .Values.resources }}
    securityContext:
      allowPrivilegeEscalation: false
      readOnlyRootFilesystem: true
      capabilities: { drop: [ALL] }
    # No subPath: the kubelet would not renew such files.
    volumeMounts:
      - { name: config, mountPath: /etc/imapd, readOnly: true }
      - { name: secrets, mountPath: /secrets, readOnly: true }
      - { name: tls, mountPath: /tls, readOnly: true }
      - { name: data, mountPath: /var/lib/imapd }
      - { name: tmp, mountPath: /tmp }
      {{- range .Values.volumeMounts }}
      - {{ toJson . }}
      {{- end }}
volumes:
  - name: config
    configMap: { name: {{ include "starling.configName" . }} }
  - name: secrets
    secret: { secretName: {{ .Values.secretName | default (include "starling.name" .) | quote }}, defaultMode: 0440 }
  - name: tls
    secret: { secretName: {{ include "starling.tlsSecret" . | quote }}, defaultMode: 0440 }
  - { name: tmp, emptyDir: {} }
  {{- if not .Values.data.size }}
  - { name: data, emptyDir: {} }
  {{- end }}
{{- end }}

{{/* The API server accepts these mistakes in a StatefulSet, and then refuses its pods. */}}
{{- define "starling.checkMounts" }}
{{- $volumes := list "data" }}
{{- range .volumes }}
  {{- $volumes = append $volumes .name }}
{{- end }}
{{- $paths := list }}
{{- range (first .containers).volumeMounts }}
  {{- if not (has .name $volumes) }}{{ fail (printf "volumeMounts: podSpec.volumes has no volume %s" .name) }}{{ end }}
  {{- if has (clean .mountPath) $paths }}{{ fail (printf "volumeMounts: %s is mounted already" .mountPath) }}{{ end }}
  {{- $paths = append $paths (clean .mountPath) }}
{{- end }}
{{- end }}
