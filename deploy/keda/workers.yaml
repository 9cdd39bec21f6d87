# Scales the Deployment `mailers` by the unfinished jobs of the consumer group `mailers` in the topic `jobs`. Apply it in the
# namespace of the workers. docs/autoscaling.md creates the user and the secret.
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata:
  name: ledgermq-scaler
spec:
  secretTargetRef:
    - {parameter: username, name: ledgermq-scaler, key: username}
    - {parameter: password, name: ledgermq-scaler, key: password}
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: mailers
spec:
  scaleTargetRef:
    name: mailers
  minReplicaCount: 0
  maxReplicaCount: 20
  pollingInterval: 10
  cooldownPeriod: 120
  # No `fallback`: the workers then stay as they are while the number is unknown.
  triggers:
    - type: metrics-api
      metadata:
        url: https://ledgermq.ledgermq.svc:8082/api/v1/groups/mailers/jobs?topic=jobs
        valueLocation: unfinished
        # Unfinished jobs for each replica: at least the number that one worker runs at once.
        targetValue: "10"
        authMode: basic
      authenticationRef:
        name: ledgermq-scaler
