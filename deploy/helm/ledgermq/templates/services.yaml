# Gives each pod a name, even before it is ready: nodes must find each other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "ledgermq.headless" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ledgermq.labels" . | nindent 4 }}
    app.kubernetes.io/component: nodes
spec:
  type: ClusterIP
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "ledgermq.selector" . | nindent 4 }}
  ports:
    - name: grpc
      port: 8081
      targetPort: grpc
    - name: http
      port: 8082
      targetPort: http
    - name: peer
      port: 8083
      targetPort: peer
---
# Leads to any pod, at an address that stays. Pods that were all replaced meet here, while the DNS still has their old addresses.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "ledgermq.fullname" . }}-peers
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ledgermq.labels" . | nindent 4 }}
    app.kubernetes.io/component: peers
spec:
  type: ClusterIP
  publishNotReadyAddresses: true
  selector:
    {{- include "ledgermq.selector" . | nindent 4 }}
  ports:
    - name: peer
      port: 8083
      targetPort: peer
{{- range $ordinal := until (int (include "ledgermq.fixedPods" .)) }}
{{- $pod := printf "%s-%d" (include "ledgermq.fullname" $) $ordinal }}
{{- /* Not the pod's own name: that may be the name of another release, and so of its service for clients. */}}
---
# Leads to one pod, at an address that stays. Gateways find a replaced pod here, while the DNS still has its old address.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "ledgermq.fullname" $ }}-pod-{{ $ordinal }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "ledgermq.labels" $ | nindent 4 }}
    app.kubernetes.io/component: gateways
spec:
  type: ClusterIP
  # A gateway asks the node itself whether it can serve.
  publishNotReadyAddresses: true
  selector:
    {{- include "ledgermq.selector" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $pod }}
  ports:
    - name: grpc
      port: 8081
      targetPort: grpc
    {{- with include "ledgermq.remotingPorts" $ | fromYaml }}
    # A gateway dials the port that the node reports.
    - name: broker
      port: {{ .broker }}
      targetPort: broker
    {{- end }}
{{- end }}
---
# The name that clients dial. It has the addresses of all ready nodes, and each of them serves all requests. The service is
# headless, because gRPC then knows all addresses, and tries the next one at once if one does not answer.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "ledgermq.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ledgermq.labels" . | nindent 4 }}
    app.kubernetes.io/component: clients
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: ClusterIP
  clusterIP: None
  selector:
    {{- include "ledgermq.selector" . | nindent 4 }}
  ports:
    - name: grpc
      port: 8081
      targetPort: grpc
    - name: http
      port: 8082
      targetPort: http
{{- if include "ledgermq.remotingPorts" . }}
---
# The name server and the broker for clients of RocketMQ 4. They stay with one address, so it must not be that of one pod.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "ledgermq.fullname" . }}-remoting
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ledgermq.labels" . | nindent 4 }}
    app.kubernetes.io/component: remoting
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: ClusterIP
  selector:
    {{- include "ledgermq.selector" . | nindent 4 }}
  ports:
    - name: names
      port: 9876
      targetPort: names
    - name: broker
      port: 10911
      targetPort: broker
    # Clients before 4.5.1.
    - name: broker-old
      port: 10909
      targetPort: broker-old
{{- end }}
