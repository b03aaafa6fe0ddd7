# docs/guides/kubernetes.md explains the chart.

# The image in your registry, such as registry.example.org/starling:VERSION. Required.
image: ""

# The number of nodes; with autoscaling, the least number.
replicas: 3

# Starling's config.toml, best given by --set-file config=config.toml. The chart adds the listeners,
# the cluster and the certificate. With an [[upstream]], the nodes are a proxy. Without one, they
# use PostgreSQL and need [store.s3]. Required.
config: ""

# A Secret whose keys become files in /secrets: cluster.keys, for PostgreSQL dsn, and all others
# that config names, as in secret_key = "file:/secrets/s3-secret". Empty: the name of the StatefulSet.
secretName: ""

tls:
  # A Secret with tls.crt and tls.key. Empty: the name of the StatefulSet, followed by -tls.
  secretName: ""
  # Let cert-manager fill this Secret: { kind: ClusterIssuer, name: letsencrypt }.
  issuerRef: {}
  dnsNames: []

# The Service for mail clients.
service:
  type: LoadBalancer
  annotations: {}
  # Local keeps the clients' addresses, by which wrong passwords and connections are counted.
  # Cluster hides them: choose it only with proxyFrom.
  externalTrafficPolicy: Local
  # A fixed address, for load balancers that do not take it from an annotation.
  loadBalancerIP: ""
  # Ports by the protocols of [[listen]]; null removes one. A proxy may add pop3, pop3s,
  # managesieve, submission and submissions.
  ports:
    imap: 143
    imaps: 993
  # The addresses from which a load balancer connects with a PROXY header, such as [10.0.0.0/24].
  proxyFrom: []

# A pod that stops has this time to send its clients away.
drainSeconds: 120

autoscaling:
  # The largest number of nodes. 0: no autoscaling.
  maxReplicas: 0
  # The aim for the use of CPU, in percent of resources.requests.cpu.
  cpuPercent: 70

# For the Prometheus Operator.
prometheus:
  enabled: false
  # The labels by which your Prometheus selects PodMonitors and rules.
  labels: {}
  # Alert rules: --set-file prometheus.alerts=packaging/prometheus/alerts.yml
  alerts: ""

# The data folder of each node. It has no mail.
data:
  # Empty: a folder that ends with the pod.
  size: 5Gi
  # Empty: the default class.
  storageClassName: ""

resources:
  requests:
    cpu: 500m
    memory: 512Mi

# Further fields of the pods' spec, such as nodeSelector, imagePullSecrets or serviceAccountName.
# Its containers and volumes are added to those of the chart. Other lists replace the chart's.
podSpec: {}
