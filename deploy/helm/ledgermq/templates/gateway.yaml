# No pod reads this. It has the patch that adds a gateway to the Deployment or StatefulSet of an application.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "ledgermq.fullname" . }}-gateway
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ledgermq.labels" . | nindent 4 }}
data:
  patch: |
    spec:
      template:
        spec:
          {{- include "ledgermq.gateway" . | nindent 10 }}
