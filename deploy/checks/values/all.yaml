# All values that can be set.
replicas: 7
cluster: {name: orders, brokerGroups: 4, seedReplicas: 5, dnsDomain: k8s.example.com}
config:
  log: {segment_bytes: 256MiB, tail_cache_bytes: 67108864}
  retention: {max_age_ms: 7d, clean_at: "04:00", log_bytes: 1099511627776}
  disk: {warn_percent: 70, when_full: refuse}
  tier: {place: "s3://old-messages/orders", local_ms: 6h, cache_bytes: 20GiB, upload_bytes_per_second: 50MiB}
  messaging: {auto_create_topics: false, default_start: last}
  remoting: {enabled: true, broker_bind: "0.0.0.0:10921"}
  tracing: {otlp_endpoint: "http://otel-collector.monitoring:4317", sample_ratio: 0.005, service_name: orders-mq}
image: {repository: registry.example.com/mq/ledgermq, tag: 0.1.0-rc.1, pullPolicy: Always}
imagePullSecrets: [{name: registry}]
fullnameOverride: orders-mq
persistence: {size: 500Gi, storageClassName: local-ssd, annotations: {a: b}}
resources: {requests: {cpu: 2, memory: 4Gi}, limits: {memory: 8Gi}}
scheduling:
  affinity:
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms: [{matchExpressions: [{key: disk, operator: In, values: [ssd]}]}]
  nodeSelector: {kubernetes.io/arch: amd64}
  tolerations: [{key: mq, operator: Exists, effect: NoSchedule}]
  priorityClassName: system-cluster-critical
  zoneWhenUnsatisfiable: DoNotSchedule
  tellZone: false
probes: {startupSeconds: 7200, livenessSeconds: 120}
drainSeconds: 30
terminationGracePeriodSeconds: 90
minReadySeconds: 30
service: {annotations: {service.example.com/a: b}}
userId: 1000680000
serviceAccount: {name: mq, annotations: {a: b}}
networkPolicy:
  clientsFrom: [{namespaceSelector: {matchLabels: {team: orders}}}]
  httpFrom: [{namespaceSelector: {}, podSelector: {matchLabels: {app: prometheus}}}]
access: {secretName: orders-access, clientAuthority: operators.pem}
tls:
  certManager:
    enabled: true
    issuerRef: {name: ca, kind: ClusterIssuer}
    extraDnsNames: [mq.example.com]
peerTls:
  certManager:
    enabled: true
    issuerRef: {name: mq-nodes}
    duration: 720h
    renewBefore: 240h
tier: {secretName: orders-bucket}
restore: {from: "s3://backups/orders/2026-11-29", secretName: orders-backups}
definitions:
  text: |
    [topics.orders]
    [users.shop]
    secret_env = "SHOP_SECRET"
  secretName: orders-users
  prune: [rules, users]
  confirm: true
  waitSeconds: 600
monitoring:
  serviceMonitor: {enabled: true, labels: {release: prometheus}, interval: 30s, basicAuthSecretName: orders-prometheus}
  prometheusRule: {enabled: true, labels: {release: prometheus}}
  dashboards: {enabled: true, annotations: {grafana_folder: LedgerMQ}}
logs: {format: text, filter: "debug,openraft=info"}
podAnnotations: {a: b}
podLabels: {team: orders}
extraEnv:
  - {name: TZ, value: UTC}
  - name: SECRET
    valueFrom: {secretKeyRef: {name: s, key: k}}
extraVolumes: [{name: scratch, emptyDir: {}}]
extraVolumeMounts: [{name: scratch, mountPath: /scratch}]
test: {seconds: 30}
