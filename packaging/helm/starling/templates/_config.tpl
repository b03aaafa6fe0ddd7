{{/* The nodes' config.toml: the chart's settings, and over them those of the value config. */}}
{{- define "starling.config" -}}
{{- $given := fromToml .Values.config -}}
{{- with $given.Error }}{{ fail (printf "config: %s" .) }}{{ end -}}
{{- if $given.listen }}{{ fail "config: the chart writes [[listen]]: set service.ports, lmtp.trusted or sasl.trusted" }}{{ end -}}
{{- range list "server.data_dir" "server.drain_on_stop" "admin.listen" "admin.trusted" "cluster.enabled" "cluster.name" "cluster.gossip" "cluster.stream" "cluster.advertise_gossip" -}}
  {{- $key := split "." . -}}
  {{- if hasKey (get $given $key._0 | default dict) $key._1 }}{{ fail (printf "config: the chart sets %s" .) }}{{ end -}}
{{- end -}}
{{- if kindIs "map" $given.upstream }}{{ fail "config: write [[upstream]], with double brackets" }}{{ end -}}
{{- range .Values.service.proxyFrom -}}
  {{- if not (contains "/" .) }}{{ fail (printf "service.proxyFrom: %s needs a prefix length, such as /32" .) }}{{ end -}}
{{- end -}}
{{- $ports := include "starling.ports" . | fromYaml -}}
{{- if ne (len $ports) (values $ports | uniq | len) }}{{ fail (printf "service.ports: two protocols have the same port: %v" $ports) }}{{ end -}}
{{- range omit $ports "imap" "imaps" "lmtp" "sasl" "managesieve" "pop3" "pop3s" | keys | sortAlpha -}}
  {{- if not (or $given.upstream $given.proxy) }}{{ fail (printf "service.ports.%s: only a proxy has this protocol, and config has no [[upstream]]" .) }}{{ end -}}
{{- end -}}
{{- $config := mergeOverwrite (include "starling.defaults" . | fromToml) $given -}}
{{- range $key, $_ := include "starling.siteRules" . | fromJson -}}
  {{- if dig "sieve" $key nil $given }}{{ fail (printf "config: remove sieve.%s, or the value sieve.%s" $key $key) }}{{ end -}}
  {{- $config = mergeOverwrite $config (dict "sieve" (dict $key (printf "/etc/imapd/%s.sieve" $key))) -}}
{{- end -}}

{{- if not (dig "store" "kind" "" $config) -}}
  {{- if and $given.upstream (dig "store" "s3" nil $given) }}{{ fail "config: with an [[upstream]], remove [store.s3] or set store.kind = 'postgres'" }}{{ end -}}
  {{- if and $given.upstream (dig "store" "postgres" "blobs" nil $given) }}{{ fail "config: with an [[upstream]], remove store.postgres.blobs or set store.kind = 'postgres'" }}{{ end -}}
  {{- $config = mergeOverwrite $config (dict "store" (dict "kind" (ternary "postgres" "none" (empty $given.upstream)))) -}}
{{- end -}}
{{- if eq $config.store.kind "postgres" -}}
  {{- $blobs := dig "postgres" "blobs" "" $config.store -}}
  {{- if $blobs -}}
    {{- include "starling.checkBlobs" (list $ $blobs) -}}
  {{- else if not (dig "s3" "endpoint" "" $config.store) -}}
    {{- fail "config: needs an [[upstream]], or [store.s3] or store.postgres.blobs for the large messages" -}}
  {{- end -}}
  {{- if not $config.store.shards }}{{ $config = merge $config (fromToml "store.postgres.dsn = 'file:/secrets/dsn'") }}{{ end -}}
{{- else if ne $config.store.kind "none" -}}
  {{- fail "config: store.kind must be postgres or none: nodes cannot share the embedded store" -}}
{{- end -}}

{{- /* A StatefulSet removes its last pods first, so the first three vote. */ -}}
{{- range $given.upstream -}}
  {{- if and .servers (not (dig "director" "voters" nil $config)) -}}
    {{- if has (int $.Values.replicas) (list 1 2) }}{{ fail "replicas: a pool of servers needs three nodes as its voters" }}{{ end -}}
    {{- $name := include "starling.name" $ -}}
    {{- $config = merge $config (dict "director" (dict "voters" (list (print $name "-0") (print $name "-1") (print $name "-2")))) -}}
  {{- end -}}
{{- end -}}
{{- toToml $config -}}
{{- end }}

{{/* The files of /etc/imapd, as the data of a ConfigMap. */}}
{{- define "starling.files" -}}
config.toml: |
  {{- include "starling.config" . | nindent 2 }}
{{- range $key, $rules := include "starling.siteRules" . | fromJson }}
{{ $key }}.sieve: {{ toJson $rules }}
{{- end }}
{{- end }}

{{/* The ConfigMap that new pods mount. Its name changes with its files. */}}
{{- define "starling.configName" -}}
{{ include "starling.name" . }}-{{ include "starling.files" . | sha256sum | trunc 10 }}
{{- end }}

{{/* The site's rules that are not empty, as JSON. With --reuse-values, the values of an older chart have no sieve. */}}
{{- define "starling.siteRules" -}}
{{- $rules := dict -}}
{{- range $key, $text := .Values.sieve | default dict -}}
  {{- if $text }}{{ $_ := set $rules $key $text }}{{ end -}}
{{- end -}}
{{- toJson $rules -}}
{{- end }}

{{/* Mail on a volume that only one pod sees would be missing on the others, and lost with the pod. */}}
{{- define "starling.checkBlobs" -}}
{{- $values := (first .).Values -}}
{{- $blobs := last . | clean -}}
{{- $mount := dict "mountPath" "" -}}
{{- range $values.volumeMounts -}}
  {{- $contains := hasPrefix (print (clean .mountPath) "/") (print $blobs "/") -}}
  {{- if and $contains (gt (len .mountPath) (len $mount.mountPath)) }}{{ $mount = . }}{{ end -}}
{{- end -}}
{{- $shared := false -}}
{{- range $values.podSpec.volumes -}}
  {{- $ofOnePod := or (hasKey . "emptyDir") (hasKey . "ephemeral") -}}
  {{- if and (eq .name (toString $mount.name)) (not $ofOnePod) (not $mount.readOnly) }}{{ $shared = true }}{{ end -}}
{{- end -}}
{{- if not $shared -}}
  {{- fail (printf "config: store.postgres.blobs (%s) must be on a writable volume that all pods share: add it to podSpec.volumes and volumeMounts" $blobs) -}}
{{- end -}}
{{- end }}

{{- define "starling.defaults" -}}
[server]
drain_on_stop = "{{ int .Values.drainSeconds }}s"
drain_group = 30 # with rebalance_rate below 50 a second, also when one follows the other

[tls]
certificates = [{ cert = "/tls/tls.crt", key = "/tls/tls.key" }]

[admin]
listen = ":8993"
trusted = ["0.0.0.0/0", "::/0"] # the kubelet's address is not known

[cluster]
enabled = true
cluster_name = "{{ include "starling.name" . }}"
keys_file = "/secrets/cluster.keys"
advertise_gossip = "env:POD_IP"
join = ["{{ include "starling.name" . }}-nodes.{{ .Release.Namespace }}.svc"]
# kube-proxy picks pods at random, so few released clients reach the emptiest one. Only an autoscaler
# needs this: its new pods must take load from the others.
rebalance = {{ gt (int .Values.autoscaling.maxReplicas) 0 }}
rebalance_rate = 15
mode = "{{ ternary "interest" "broadcast" (ge (max .Values.replicas .Values.autoscaling.maxReplicas) 10) }}"

{{- range $protocol, $port := include "starling.ports" . | fromYaml }}

[[listen]]
address = ":{{ add 10000 $port }}"
protocol = "{{ $protocol }}"
{{- if and $.Values.service.proxyFrom (hasKey $.Values.service.ports $protocol) }}
proxy_from = {{ toJson $.Values.service.proxyFrom }}
{{- end }}
{{- end }}
{{- end }}
