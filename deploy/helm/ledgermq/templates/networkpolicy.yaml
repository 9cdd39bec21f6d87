{{- if .Values.networkPolicy.enabled }}
# Nodes reach all ports of each other, clients 8081, Prometheus 8082. Policies do not apply to the probes of the kubelet.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "ledgermq.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ledgermq.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "ledgermq.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "ledgermq.selector" . | nindent 14 }}
      ports:
        - {protocol: TCP, port: 8081}
        - {protocol: TCP, port: 8082}
        - {protocol: TCP, port: 8083}
    - from:
        - podSelector:
            matchLabels:
              {{- include "ledgermq.testSelector" . | nindent 14 }}
        {{- if include "ledgermq.definitions" . }}
        - podSelector:
            matchLabels:
              {{- include "ledgermq.definitionsSelector" . | nindent 14 }}
        {{- end }}
        {{- with .Values.networkPolicy.clientsFrom }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports:
        - {protocol: TCP, port: 8081}
        {{- with include "ledgermq.remotingPorts" . | fromYaml }}
        # For clients of RocketMQ 4.
        - {protocol: TCP, port: {{ .names }}}
        - {protocol: TCP, port: {{ .broker }}}
        - {protocol: TCP, port: {{ .old }}}
        {{- end }}
    {{- with .Values.networkPolicy.httpFrom }}
    # An empty `from` would admit all sources, so without sources there is no rule.
    - from:
        {{- toYaml . | nindent 8 }}
      ports:
        - {protocol: TCP, port: 8082}
    {{- end }}
{{- end }}
