{{/* The name of all objects. The pods are called NAME-0, NAME-1, ... and StatefulSets allow 52 characters. */}}
{{- define "ledgermq.fullname" -}}
{{- $name := default .Chart.Name .Values.nameOverride -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 50 | trimSuffix "-" -}}
{{- else if contains $name .Release.Name -}}
{{- .Release.Name | trunc 50 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name $name | trunc 50 | trimSuffix "-" -}}
{{- end -}}
{{- end }}

{{- define "ledgermq.headless" -}}
{{ include "ledgermq.fullname" . }}-headless
{{- end }}

{{/* The domain of the pods' host names: POD.DOMAIN. */}}
{{- define "ledgermq.domain" -}}
{{ include "ledgermq.headless" . }}.{{ .Release.Namespace }}.svc.{{ .Values.cluster.dnsDomain }}
{{- end }}

{{/* The name that clients dial. It has the addresses of all ready pods. */}}
{{- define "ledgermq.clients" -}}
{{ include "ledgermq.fullname" . }}.{{ .Release.Namespace }}.svc.{{ .Values.cluster.dnsDomain }}
{{- end }}

{{/* The number of pods that have a service of their own. Each node serves all requests, so gateways need only one that runs. */}}
{{- define "ledgermq.fixedPods" -}}
{{ min 3 (int .Values.replicas) }}
{{- end }}

{{/* The section `remoting` of the configuration, with the defaults of this chart. Empty unless clients of RocketMQ 4 are served.
     All pods tell these clients the name of one service: a client whose pod is gone finds another one at the same address. */}}
{{- define "ledgermq.remoting" -}}
{{- $section := deepCopy (default dict (get .Values.config "remoting")) -}}
{{- if $section.enabled -}}
{{- $name := printf "%s-remoting.%s.svc.%s" (include "ledgermq.fullname" .) .Release.Namespace .Values.cluster.dnsDomain -}}
{{- $binds := dict "name_server_bind" "0.0.0.0:9876" "broker_bind" "0.0.0.0:10911" -}}
{{- merge $section $binds (dict "broker_advertise" (printf "%s:10911" $name)) | toYaml -}}
{{- end -}}
{{- end }}

{{/* The ports for clients of RocketMQ 4: `names`, `broker` and `old`, which clients before 4.5.1 use. Empty as above. */}}
{{- define "ledgermq.remotingPorts" -}}
{{- with include "ledgermq.remoting" . | fromYaml -}}
{{- $broker := regexFind "[0-9]+$" .broker_bind | int -}}
names: {{ regexFind "[0-9]+$" .name_server_bind }}
broker: {{ $broker }}
old: {{ sub $broker 2 }}
{{- end -}}
{{- end }}

{{/* Selects the nodes of this release, but not the pod of `helm test`. */}}
{{- define "ledgermq.selector" -}}
app.kubernetes.io/name: {{ default .Chart.Name .Values.nameOverride | trunc 63 | trimSuffix "-" }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "ledgermq.metadataLabels" -}}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimSuffix "-" }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
app.kubernetes.io/part-of: ledgermq
{{- end }}

{{- define "ledgermq.labels" -}}
{{ include "ledgermq.selector" . }}
{{ include "ledgermq.metadataLabels" . }}
{{- end }}

{{/* The labels of the pod of `helm test`. It is not a node, so selectors of nodes must not match it. */}}
{{- define "ledgermq.testSelector" -}}
app.kubernetes.io/name: {{ default .Chart.Name .Values.nameOverride | trunc 58 | trimSuffix "-" }}-test
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{/* The labels of the Job that applies the definitions. Its pod is not a node either. */}}
{{- define "ledgermq.definitionsSelector" -}}
app.kubernetes.io/name: {{ default .Chart.Name .Values.nameOverride | trunc 51 | trimSuffix "-" }}-definitions
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{/* The text of the definitions. `--reuse-values` keeps values of older releases, which lack this one. */}}
{{- define "ledgermq.definitions" -}}
{{- dig "text" "" (default dict .Values.definitions) -}}
{{- end }}

{{- define "ledgermq.serviceAccount" -}}
{{- if .Values.serviceAccount.create -}}
{{ default (include "ledgermq.fullname" .) .Values.serviceAccount.name }}
{{- else -}}
{{ default "default" .Values.serviceAccount.name }}
{{- end -}}
{{- end }}

{{- define "ledgermq.image" -}}
{{- if .Values.image.digest -}}
{{ .Values.image.repository }}@{{ .Values.image.digest }}
{{- else -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end -}}
{{- end }}

{{/* Whether access control is on. If `insecure` names access, a secret only allows users to be created: no request is refused. */}}
{{- define "ledgermq.accessEnabled" -}}
{{- if and .Values.access.secretName (not (has "access" .Values.insecure)) -}}true{{- end -}}
{{- end }}

{{/* Whether plaintext is refused. */}}
{{- define "ledgermq.tlsOnly" -}}
{{- if not (has "plaintext" .Values.insecure) -}}true{{- end -}}
{{- end }}

{{/* The secret with the certificate of the ports for clients and HTTP. Empty: each node creates its own certificate. */}}
{{- define "ledgermq.tlsSecret" -}}
{{- if .Values.tls.secretName -}}
{{ .Values.tls.secretName }}
{{- else if .Values.tls.certManager.enabled -}}
{{ include "ledgermq.fullname" . }}-tls
{{- end -}}
{{- end }}

{{/* The secret with the certificate by which nodes recognize each other. Empty: nodes accept every peer. */}}
{{- define "ledgermq.peerTlsSecret" -}}
{{- if .Values.peerTls.secretName -}}
{{ .Values.peerTls.secretName }}
{{- else if .Values.peerTls.certManager.enabled -}}
{{ include "ledgermq.fullname" . }}-peers
{{- end -}}
{{- end }}

{{/* The backup that a new cluster starts with. `--reuse-values` keeps values of older releases, which lack this one. */}}
{{- define "ledgermq.backup" -}}
{{- dig "from" "" (default dict .Values.restore) -}}
{{- end }}

{{/* The name and the addresses of a node, for its configuration. */}}
{{- define "ledgermq.nodeEnv" -}}
# The name stays when the pod is replaced. The addresses below contain it.
- name: LEDGERMQ_NODE__NAME
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
{{- /* `--reuse-values` keeps values of older releases, which lack this one. */}}
{{- if ne (toString .Values.scheduling.tellZone) "false" }}
# Empty if Kubernetes does not set the label: then the node has no zone.
- name: LEDGERMQ_NODE__ZONE
  valueFrom:
    fieldRef:
      fieldPath: metadata.labels['topology.kubernetes.io/zone']
{{- end }}
# Not the pod's own name: a client whose pod is gone must find another one under the same name.
- name: LEDGERMQ_GRPC__ADVERTISE
  value: {{ include "ledgermq.clients" . }}:8081
- name: LEDGERMQ_HTTP__ADVERTISE
  value: $(LEDGERMQ_NODE__NAME).{{ include "ledgermq.domain" . }}:8082
- name: LEDGERMQ_PEER__ADVERTISE
  value: $(LEDGERMQ_NODE__NAME).{{ include "ledgermq.domain" . }}:8083
# Sets cluster.any_node. Older images ignore this variable.
- name: LEDGERMQ_ANY_NODE
  value: {{ include "ledgermq.fullname" . }}-peers.{{ .Release.Namespace }}.svc.{{ .Values.cluster.dnsDomain }}:8083
{{- end }}

{{/* Lets the command line trust the nodes, in a pod that has the secret. */}}
{{- define "ledgermq.tlsEnv" -}}
- name: LEDGERMQ_TLS_CA
  value: /etc/ledgermq/tls/ca.crt
# The certificate is for the name that clients dial, not for 127.0.0.1, which is dialled here.
- name: LEDGERMQ_TLS_SERVER_NAME
  value: {{ include "ledgermq.clients" . }}
{{- end }}

{{/* The user of the command line, in a pod that has the secret. */}}
{{- define "ledgermq.accessEnv" -}}
- name: LEDGERMQ_ACCESS_KEY
  value: admin
- name: LEDGERMQ_SECRET_KEY_FILE
  value: /etc/ledgermq/access/admin-secret
{{- end }}

{{- define "ledgermq.podSecurity" -}}
runAsNonRoot: true
{{- /* With `helm upgrade --reuse-values`, values that are newer than the installed release are missing. */}}
{{- with kindIs "invalid" .Values.userId | ternary 10001 .Values.userId }}
runAsUser: {{ int . }}
runAsGroup: {{ int . }}
fsGroup: {{ int . }}
{{- end }}
# Kubernetes need not change the group of every file of a large volume at each start.
fsGroupChangePolicy: OnRootMismatch
seccompProfile:
  type: RuntimeDefault
{{- end }}

{{- define "ledgermq.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities:
  drop: [ALL]
{{- end }}
