{{- include "ledgermq.checks" . }}
{{- $scheme := ternary ", scheme: HTTPS" "" (not (empty (include "ledgermq.tlsOnly" .))) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "ledgermq.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ledgermq.labels" . | nindent 4 }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ include "ledgermq.headless" . }}
  # Starts all pods at once: a node becomes ready only with a majority, which would never exist if each waited for the one
  # before. Updates still replace one pod after the other.
  podManagementPolicy: Parallel
  minReadySeconds: {{ int .Values.minReadySeconds }}
  updateStrategy:
    type: RollingUpdate
    # Without this, a pod that is evicted during an update returns with the old template, but reads the new configuration.
    rollingUpdate:
      partition: 0
  # Kubernetes never deletes the volumes.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels:
      {{- include "ledgermq.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "ledgermq.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        kubectl.kubernetes.io/default-container: ledgermq
        # A changed configuration restarts the pods, one by one.
        checksum/config: {{ include "ledgermq.config" . | trim | sha256sum }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "ledgermq.serviceAccount" . }}
      automountServiceAccountToken: false
      # Kubernetes sets environment variables for each service. Those of a service named ledgermq would begin with LEDGERMQ_,
      # like the settings of a node.
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      {{- with .Values.scheduling.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- include "ledgermq.podSecurity" . | nindent 8 }}
      {{- $affinity := deepCopy .Values.scheduling.affinity }}
      {{- if ne .Values.scheduling.antiAffinity "none" }}
      {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "ledgermq.selector" . | fromYaml)) }}
      {{- $rule := dict "requiredDuringSchedulingIgnoredDuringExecution" (list $term) }}
      {{- if eq .Values.scheduling.antiAffinity "preferred" }}
      {{- $rule = dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term)) }}
      {{- end }}
      {{- $affinity = merge $affinity (dict "podAntiAffinity" $rule) }}
      {{- end }}
      {{- with $affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if .Values.scheduling.zoneKey }}
      topologySpreadConstraints:
        - topologyKey: {{ .Values.scheduling.zoneKey }}
          maxSkew: 1
          whenUnsatisfiable: {{ .Values.scheduling.zoneWhenUnsatisfiable }}
          labelSelector:
            matchLabels:
              {{- include "ledgermq.selector" . | nindent 14 }}
      {{- end }}
      {{- with .Values.scheduling.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.scheduling.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with include "ledgermq.backup" . }}
      initContainers:
        # Restores the backup into a new cluster. Later it finds the node's data, or the running cluster, and does nothing.
        - name: restore
          image: {{ include "ledgermq.image" $ | quote }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          args: [cluster, restore, {{ . | quote }}, --config, /etc/ledgermq/node.toml, --if-new, --log-format, {{ $.Values.logs.format }}]
          env:
            {{- include "ledgermq.nodeEnv" $ | nindent 12 }}
            {{- with $.Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with $.Values.restore.secretName | default (dig "secretName" "" (default dict $.Values.tier)) }}
          envFrom:
            - secretRef:
                name: {{ . }}
                # Pods also start when the secret was deleted after the restore.
                optional: true
          {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            {{- toYaml $.Values.resources | nindent 12 }}
          securityContext:
            {{- include "ledgermq.containerSecurity" $ | nindent 12 }}
          volumeMounts:
            - name: data
              mountPath: /var/lib/ledgermq
            - name: config
              mountPath: /etc/ledgermq/node.toml
              subPath: node.toml
              readOnly: true
            {{- if include "ledgermq.peerTlsSecret" $ }}
            - name: peers
              mountPath: /etc/ledgermq/peers
              readOnly: true
            {{- end }}
            {{- with $.Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      {{- end }}
      containers:
        - name: ledgermq
          image: {{ include "ledgermq.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [serve, --config, /etc/ledgermq/node.toml, --log-format, {{ .Values.logs.format }}{{ with .Values.logs.filter }}, --log, {{ . | quote }}{{ end }}{{ with .Values.insecure }}, {{ printf "--insecure=%s" (join "," .) | quote }}{{ end }}]
          env:
            {{- include "ledgermq.nodeEnv" . | nindent 12 }}
            {{- if include "ledgermq.tlsOnly" . }}
            {{- include "ledgermq.tlsEnv" . | nindent 12 }}
            {{- end }}
            {{- if .Values.access.secretName }}
            {{- include "ledgermq.accessEnv" . | nindent 12 }}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- /* `--reuse-values` keeps values of older releases, which lack this one. */}}
          {{- with .Values.tier }}
          {{- with .secretName }}
          envFrom:
            - secretRef:
                name: {{ . }}
          {{- end }}
          {{- end }}
          ports:
            - name: grpc
              containerPort: 8081
            - name: http
              containerPort: 8082
            - name: peer
              containerPort: 8083
            {{- with include "ledgermq.remotingPorts" . | fromYaml }}
            - name: names
              containerPort: {{ .names }}
            - name: broker
              containerPort: {{ .broker }}
            - name: broker-old
              containerPort: {{ .old }}
            {{- end }}
          # Opening the data and joining may take long. The other probes begin after it.
          startupProbe:
            httpGet: {path: /startupz, port: http{{ $scheme }}}
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: {{ div (add (int .Values.probes.startupSeconds) 4) 5 }}
          # Checks only the process. Killing a node that cannot reach its peers would not help.
          livenessProbe:
            httpGet: {path: /livez, port: http{{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: {{ div (add (int .Values.probes.livenessSeconds) 9) 10 }}
          # Ready: its leaders reach it, and it has its data and its votes. An update waits for this before it replaces the
          # next pod.
          readinessProbe:
            httpGet: {path: /readyz, port: http{{ $scheme }}}
            # Drains wait only for this probe, and the DNS may hide a new pod for 30 s. So replacing two pods must take longer, or
            # the end of the third would leave no known node to a gateway that has only the name of the headless service.
            initialDelaySeconds: 20
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 3
          lifecycle:
            preStop:
              exec:
                command: [ledgermq, cluster, drain, --endpoint, "127.0.0.1:8081", --wait, "{{ int .Values.drainSeconds }}s"]
          # `kubectl describe pod` shows the last log lines of a stopped node.
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            {{- include "ledgermq.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - name: data
              mountPath: /var/lib/ledgermq
            - name: config
              mountPath: /etc/ledgermq/node.toml
              subPath: node.toml
              readOnly: true
            {{- if include "ledgermq.tlsSecret" . }}
            - name: tls
              mountPath: /etc/ledgermq/tls
              readOnly: true
            {{- end }}
            {{- if include "ledgermq.peerTlsSecret" . }}
            - name: peers
              mountPath: /etc/ledgermq/peers
              readOnly: true
            {{- end }}
            {{- if .Values.access.secretName }}
            - name: access
              mountPath: /etc/ledgermq/access
              readOnly: true
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ include "ledgermq.fullname" . }}
        {{- with include "ledgermq.tlsSecret" . }}
        - name: tls
          secret:
            secretName: {{ . }}
            defaultMode: 0440
            {{- if include "ledgermq.tlsOnly" $ }}
            # The files are named, so that a secret without ca.crt is an error at the start, and not when the drain fails at the
            # end.
            items:
              - {key: ca.crt, path: ca.crt}
              - {key: tls.crt, path: tls.crt}
              - {key: tls.key, path: tls.key}
            {{- end }}
        {{- end }}
        {{- with include "ledgermq.peerTlsSecret" . }}
        - name: peers
          secret:
            secretName: {{ . }}
            defaultMode: 0440
            items:
              - {key: ca.crt, path: ca.crt}
              - {key: tls.crt, path: tls.crt}
              - {key: tls.key, path: tls.key}
        {{- end }}
        {{- with .Values.access.secretName }}
        - name: access
          secret:
            secretName: {{ . }}
            defaultMode: 0440
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        labels:
          {{- include "ledgermq.selector" . | nindent 10 }}
        {{- with .Values.persistence.annotations }}
        annotations:
          {{- toYaml . | nindent 10 }}
        {{- end }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClassName }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
