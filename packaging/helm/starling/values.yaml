# docs/guides/kubernetes.md explains the chart.

# false: the chart creates nothing. A parent chart can name this value as its condition.
enabled: true

# The image in your registry, such as registry.example.org/starling:VERSION. Required.
image: ""

# The number of nodes; with autoscaling, the least number.
replicas: 3

# Starling's config.toml, best given by --set-file config=config.toml. The chart adds the listeners,
# the cluster and the certificate. With an [[upstream]], the nodes are a proxy. Without one, they
# use PostgreSQL, and need [store.s3] or a shared volume at store.postgres.blobs. Required.
config: ""

sieve:
  # The Sieve rules that run before and after each user's own, best given by --set-file sieve.after=after.sieve.
  # The chart sets sieve.before and sieve.after in config to their files.
  before: ""
  after: ""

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
  # false: you provide this Service yourself. The pods listen on the ports below, plus 10000.
  enabled: true
  type: LoadBalancer
  annotations: {}
  # Local keeps the clients' addresses, by which wrong passwords and connections are counted.
  # Cluster hides them: choose it only with proxyFrom.
  externalTrafficPolicy: Local
  # Connections from one address reach the same pod if they are at most this far apart. Behind the
  # proxy they then share backend connections. 0: off, since not every load balancer supports it.
  affinitySeconds: 0
  # A fixed address, for load balancers that do not take it from an annotation.
  loadBalancerIP: ""
  # The load balancer's implementation, if it is not the cluster's default.
  loadBalancerClass: ""
  # The only addresses that the load balancer admits, such as [192.0.2.0/24]. Empty: all.
  loadBalancerSourceRanges: []
  # For dual stack: PreferDualStack or RequireDualStack, and the order, such as [IPv6, IPv4].
  # Both also apply to the Services for the console and for mail servers.
  ipFamilyPolicy: ""
  ipFamilies: []
  # Ports by the protocols of [[listen]]; null removes one. You may add pop3, pop3s and
  # managesieve, and for a proxy also submission and submissions.
  ports:
    imap: 143
    imaps: 993
  # Fixed node ports by the same protocols, such as { imaps: 30993 }. Kubernetes chooses the others.
  nodePorts: {}
  # The addresses from which a load balancer connects with a PROXY header, such as [10.0.0.0/24].
  proxyFrom: []

# The Service for the console. It exists if config has console.listen = ":8443", or another port.
consoleService:
  type: ClusterIP
  port: 443
  annotations: {}
  # Cluster hides the browsers' addresses, so that console.admins_from would admit everybody.
  externalTrafficPolicy: Local
  # 0: Kubernetes chooses it.
  nodePort: 0
  loadBalancerIP: ""
  loadBalancerClass: ""
  loadBalancerSourceRanges: []

# A pod that stops has this time to send its clients away.
drainSeconds: 120

autoscaling:
  # The largest number of nodes. 0: no autoscaling. Autoscaling turns on cluster.rebalance.
  maxReplicas: 0
  # The aim for the use of CPU, in percent of resources.requests.cpu.
  cpuPercent: 70
  # For Argo CD and other users of `helm template`, which cannot read the current number of pods.
  # true: the manifest has no number. false: it has replicas, and each sync returns to that.
  omitReplicas: true

# For the Prometheus Operator.
prometheus:
  enabled: false
  # The labels by which your Prometheus selects PodMonitors and rules.
  labels: {}
  # Alert rules: --set-file prometheus.alerts=packaging/prometheus/alerts.yml
  alerts: ""

# The data directory of each node. It has no mail.
data:
  # Empty: a directory that ends with the pod.
  size: 5Gi
  # Empty: the default class.
  storageClassName: ""

resources:
  requests:
    cpu: 500m
    memory: 512Mi

# Added to Starling's container, in the syntax of Kubernetes. config reads a variable by "env:NAME".
env: []
envFrom: []
# Their volumes are in podSpec.volumes.
volumeMounts: []

podLabels: {}
podAnnotations: {}

# Further fields of the pods' spec, such as nodeSelector, imagePullSecrets or serviceAccountName.
# Its containers and volumes are added to those of the chart. Other lists replace the chart's.
podSpec: {}
