# One node, on a laptop, with the data of a backup on a volume.
replicas: 1
cluster: {seedReplicas: 1}
scheduling: {antiAffinity: none, zoneKey: ""}
resources: {}
insecure: [plaintext, access, peers]
networkPolicy: {enabled: false}
restore: {from: /backups/2026-11-29}
extraVolumes: [{name: backups, persistentVolumeClaim: {claimName: backups, readOnly: true}}]
extraVolumeMounts: [{name: backups, mountPath: /backups, readOnly: true}]
definitions: {text: "[topics.demo]"}
