# Values that the chart must refuse, and texts that its message must have. `bare`: `insecure` is not set.
- {set: replicas=2, says: "replicas is 2: neither of two nodes may fail"}
- {set: replicas=0, says: "at '/replicas': minimum: got 0, want 1"}
- {set: replicas=three, says: "at '/replicas': got string, want integer"}
- {set: replicas=1, says: "Set cluster.seedReplicas=1 now"}
- {set: "replicas=3,cluster.seedReplicas=5", says: "the cluster needs 5 pods to form"}
- {set: cluster.seedReplicas=4, says: "at '/cluster/seedReplicas': value must be one of 1, 3, 5"}
- {set: replica=3, says: "additional properties 'replica' not allowed"}
- {set: cluster.seeds=3, says: "at '/cluster': additional properties 'seeds' not allowed"}
- {set: cluster.brokerGroups=0, says: "at '/cluster/brokerGroups'"}
- {set: config.mesaging.default_queues=8, says: "at '/config': additional properties 'mesaging' not allowed"}
- {set: config.node.name=x, says: "at '/config': additional properties 'node' not allowed"}
- {set: config.log.segment_size=1GiB, says: "at '/config/log': additional properties 'segment_size' not allowed"}
- {set: config.log.segment_bytes=5 parsecs, says: "at '/config/log/segment_bytes'"}
- {set: config.retention.max_age_ms=72, says: "at '/config/retention/max_age_ms'"}
- set: config.retention.keep_ms=3d,config.retention.max_age_ms=7d
  says: "config.retention.keep_ms is the old name of config.retention.max_age_ms, and both are set, to 3d and to 7d"
- {set: config.tier.place=old-messages, says: "at '/config/tier/place'"}
- {set: tier.secretName=bucket, says: "config.tier.place is not set"}
- {set: restore.from=backups/2026-11-29, says: "at '/restore/from'"}
- {set: "replicas=3,cluster.seedReplicas=1,restore.from=/backups/one", says: would not find the others}
- {set: config.messaging.auto_create_topics=sometimes, says: "got string, want boolean"}
- {set: config.tracing.otlp_endpoint=otel-collector:4317, says: "at '/config/tracing/otlp_endpoint'"}
- {set: config.tracing.sample_ratio=2, says: "at '/config/tracing/sample_ratio': maximum: got 2, want 1"}
- {set: config.tracing.sample_ratio=1.5, says: "at '/config/tracing/sample_ratio'"}
- {set: image.pullPolicy=Sometimes, says: "at '/image/pullPolicy': value must be one of"}
- {set: image.tag=a:b, says: "at '/image/tag'"}
- {set: persistence.size=big, says: "at '/persistence/size'"}
- {set: persistence.enabled=false, says: "at '/persistence': additional properties 'enabled' not allowed"}
- {set: resources.limits.memory=2gb, says: "at '/resources/limits/memory'"}
- {set: scheduling.antiAffinity=hard, says: "value must be one of 'required', 'preferred', 'none'"}
- set: scheduling.affinity.podAntiAffinity.a=b
  says: "scheduling.affinity.podAntiAffinity and scheduling.antiAffinity (required) are both set"
- {set: terminationGracePeriodSeconds=30, says: "Set at least 45"}
- {set: drainSeconds=60, says: "Set at least 85"}
- {set: access.clientAuthority=operators.pem, says: "access.clientAuthority names an entry of the secret access.secretName"}
- {set: tls.certManager.enabled=true, says: "needs tls.certManager.issuerRef.name"}
- set: tls.certManager.enabled=true,tls.certManager.issuerRef.name=ca,tls.secretName=mine
  says: "Set only one of them"
- set: peerTls.certManager.enabled=true
  says: "needs peerTls.certManager.issuerRef.name"
- set: peerTls.certManager.enabled=true,peerTls.certManager.issuerRef.name=ca,peerTls.secretName=mine
  says: "peerTls.certManager.enabled are both set"
- bare: true
  set: replicas=3
  says: [Set tls.secretName or, Set access.secretName, Set peerTls.secretName or, "'insecure={plaintext,access,peers}'"]
- {bare: true, set: access.secretName=a, says: [Set tls.secretName or, Set peerTls.secretName or, "'insecure={plaintext,peers}'"]}
- {bare: true, set: "access.secretName=a,peerTls.secretName=b", says: [Set tls.secretName or, "'insecure={plaintext}'"]}
- {bare: true, set: "access.secretName=a,tls.secretName=b", says: [Set peerTls.secretName or, "'insecure={peers}'"]}
- {bare: true, set: "tls.secretName=a,peerTls.secretName=b", says: [Set access.secretName, "'insecure={access}'"]}
- {set: "insecure={peers}", says: [Set tls.secretName or, Set access.secretName, "'insecure={peers,plaintext,access}'"]}
- {set: "insecure={plaintext,access,peers},peerTls.secretName=a", says: insecure names peers}
- {set: "insecure={all}", says: "at '/insecure/0': value must be one of 'plaintext', 'access', 'peers'"}
- {set: "insecure={peers,peers}", says: "at '/insecure': items at 0 and 1 are equal"}
- {set: insecure=true, says: "at '/insecure': got boolean, want array"}
- set: "access.secretName=a,insecure={plaintext,peers},monitoring.serviceMonitor.enabled=true"
  says: Prometheus would get the status 401
- {set: userId=0, says: "at '/userId': minimum: got 0, want 1"}
- {set: networkPolicy.clientsFrom=everybody, says: "at '/networkPolicy/clientsFrom': got string, want array"}
- {set: monitoring.serviceMonitor.enabled=yes please, says: "got string, want boolean"}
- {set: fullnameOverride=Ledger_MQ, says: "at '/fullnameOverride'"}
- {set: logs.format=xml, says: "at '/logs/format'"}
- {set: "extraEnv[0].nmae=A", says: "at '/extraEnv/0'"}
- {set: "definitions.prune={all}", says: "at '/definitions/prune/0': value must be one of 'topics'"}
