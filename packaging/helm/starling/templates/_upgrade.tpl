{{/*
These templates compare the values with the objects in the cluster. A failure stops the upgrade
before anything is applied. `helm template` has no cluster, and finds no objects.
*/}}

{{/* The StatefulSet's number of replicas. Empty: the manifest leaves it out. */}}
{{- define "starling.replicas" -}}
{{- $name := include "starling.name" . -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $configMap := lookup "v1" "ConfigMap" .Release.Namespace $name -}}
{{- $running := dig "spec" "replicas" 0 $set | int -}}
{{- if and $configMap (not $set) -}}
  {{- $running = include "starling.orphanedPods" . | int -}}
{{- end -}}
{{- $wanted := int .Values.replicas -}}
{{- /* The chart of 0.4.0 did not record the value. */ -}}
{{- $previous := dig "metadata" "annotations" "starling/replicas" $running $configMap | int -}}

{{- /* Only a release that can have an autoscaler needs the right to read one. */ -}}
{{- $autoscaler := dict -}}
{{- if or .Values.autoscaling.maxReplicas (gt $running $wanted) -}}
  {{- $autoscaler = lookup "autoscaling/v2" "HorizontalPodAutoscaler" .Release.Namespace $name -}}
{{- end -}}

{{- if not .Values.autoscaling.maxReplicas -}}
  {{- if and (gt $running $wanted) (or $autoscaler (ge $wanted $previous)) -}}
    {{- fail (printf "replicas: this upgrade would scale down from %d pods to %d. Set replicas=%d; to scale down, lower it in the next upgrade" $running $wanted $running) -}}
  {{- end -}}
  {{- $wanted -}}
{{- else if and $autoscaler $running -}}
  {{- /* The autoscaler owns the number, and enforces its own bounds. */ -}}
  {{- $running -}}
{{- else if or $configMap (include "starling.seesCluster" .) (not .Values.autoscaling.omitReplicas) -}}
  {{- /* Without the field, Kubernetes would use 1. */ -}}
  {{- max $wanted $running -}}
{{- end -}}
{{- end }}

{{/* Not empty if Helm can read the cluster: even a list without items has fields. */}}
{{- define "starling.seesCluster" -}}
{{- if lookup "v1" "ConfigMap" .Release.Namespace "" -}}true{{- end -}}
{{- end }}

{{/* The replicas that keep all pods of a StatefulSet that was deleted by --cascade=orphan. */}}
{{- define "starling.orphanedPods" -}}
{{- $prefix := print (include "starling.name" .) "-" -}}
{{- $replicas := 0 -}}
{{- range (lookup "v1" "Pod" .Release.Namespace "").items -}}
  {{- $ordinal := trimPrefix $prefix .metadata.name -}}
  {{- if and (hasPrefix $prefix .metadata.name) (regexMatch "^[0-9]+$" $ordinal) (not .metadata.deletionTimestamp) -}}
    {{- $replicas = max $replicas (add1 $ordinal) -}}
  {{- end -}}
{{- end -}}
{{- $replicas -}}
{{- end }}

{{/* The data of the ConfigMaps that the release's pods or its StatefulSet mount now, by name, as JSON. */}}
{{- define "starling.mountedConfigs" -}}
{{- $name := include "starling.name" . -}}
{{- $specs := list -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
  {{- $specs = append $specs .spec.template.spec -}}
{{- end -}}
{{- /* An installation does not need the right to list pods. */ -}}
{{- if lookup "v1" "ConfigMap" .Release.Namespace $name -}}
  {{- range (lookup "v1" "Pod" .Release.Namespace "").items -}}
    {{- if regexMatch (printf "^%s-[0-9]+$" $name) .metadata.name }}{{ $specs = append $specs .spec }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- $mounted := dict -}}
{{- range $specs -}}
  {{- range .volumes -}}
    {{- if and (eq .name "config") .configMap -}}
      {{- with lookup "v1" "ConfigMap" $.Release.Namespace .configMap.name }}{{ $_ := set $mounted .metadata.name .data }}{{ end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- toJson $mounted -}}
{{- end }}

{{/* Kubernetes refuses a changed volume claim template, but only after Helm has applied other objects. */}}
{{- define "starling.checkVolume" -}}
{{- $name := include "starling.name" . -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
  {{- $claim := .spec.volumeClaimTemplates | default list | first | default dict -}}
  {{- $size := dig "spec" "resources" "requests" "storage" "" $claim -}}
  {{- $class := dig "spec" "storageClassName" "" $claim -}}
  {{- $newSize := $.Values.data.size | default "" -}}
  {{- $newClass := $.Values.data.storageClassName | default "" -}}
  {{- $remedy := printf "Keep the value, or run `kubectl -n %s delete statefulset %s --cascade=orphan`, which leaves the pods running, and upgrade again. Existing volumes do not change by this: see docs/guides/kubernetes.md#resize-the-volumes" $.Release.Namespace $name -}}
  {{- if ne (include "starling.bytes" $size) (include "starling.bytes" $newSize) -}}
    {{- fail (printf "data.size: Kubernetes cannot change it from %q to %q in a StatefulSet. %s" $size $newSize $remedy) -}}
  {{- end -}}
  {{- if and $size (ne $class $newClass) -}}
    {{- fail (printf "data.storageClassName: Kubernetes cannot change it from %q to %q in a StatefulSet. %s" $class $newClass $remedy) -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{/*
The same for the fields of a Service that cannot change. The arguments are the chart's context, the
Service's name, and its values.
*/}}
{{- define "starling.checkService" -}}
{{- $chart := index . 0 -}}
{{- $name := index . 1 -}}
{{- $service := index . 2 -}}
{{- with lookup "v1" "Service" $chart.Release.Namespace $name -}}
  {{- $remedy := printf "Keep the value, or run `kubectl -n %s delete service %s` and upgrade again; its clients are disconnected, and its address may change" $chart.Release.Namespace $name -}}
  {{- $class := .spec.loadBalancerClass | default "" -}}
  {{- $staysLoadBalancer := and (eq .spec.type "LoadBalancer") (eq $service.type "LoadBalancer") -}}
  {{- /* Without a value, a controller may have set the class. */ -}}
  {{- if and $staysLoadBalancer $service.loadBalancerClass (ne $class $service.loadBalancerClass) -}}
    {{- fail (printf "loadBalancerClass: Kubernetes cannot change it from %q to %q. %s" $class $service.loadBalancerClass $remedy) -}}
  {{- end -}}
  {{- $family := first .spec.ipFamilies -}}
  {{- $newFamily := $chart.Values.service.ipFamilies | default (list $family) | first -}}
  {{- if ne $family $newFamily -}}
    {{- fail (printf "service.ipFamilies: Kubernetes cannot change the first family from %s to %s. %s" $family $newFamily $remedy) -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{/* A quantity in bytes. The API server rewrites quantities: 1.5Gi comes back as 1536Mi. */}}
{{- define "starling.bytes" -}}
{{- $units := dict "" 1 "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 -}}
{{- $units = merge $units (dict "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624) -}}
{{- $number := regexFind "^[0-9.]*" . -}}
{{- $unit := trimPrefix $number . -}}
{{- mulf ($number | default "0") (get $units $unit) | int64 -}}
{{- end }}
