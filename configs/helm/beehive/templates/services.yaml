# For edge hosts. It selects the separate hubs, or else only the leader, by a label that the leader sets on its Pod.
apiVersion: v1
kind: Service
metadata:
  name: beehive-hub
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "beehive.labels" . | nindent 4 }}
    {{- with .Values.hub.service.labels }}{{ toYaml . | nindent 4 }}{{ end }}
  {{- with .Values.hub.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.hub.service.type }}
  {{- if ne .Values.hub.service.type "ClusterIP" }}
  externalTrafficPolicy: {{ .Values.hub.service.externalTrafficPolicy | default (eq .Values.hub.service.type "LoadBalancer" | ternary "Local" "Cluster") }}
  {{- end }}
  {{- range $field, $value := pick .Values.hub.service "loadBalancerClass" "loadBalancerIP" "loadBalancerSourceRanges" "ipFamilyPolicy" "ipFamilies" }}
  {{- with $value }}{{ dict $field . | toYaml | nindent 2 }}{{ end }}
  {{- end }}
  selector:
    {{- if include "beehive.separate" . }}
    {{- include "beehive.hub.selector" . | nindent 4 }}
    {{- else }}
    {{- include "beehive.selector" . | nindent 4 }}
    beehive/role: leader
    {{- end }}
  ports:
    - name: websocket
      port: {{ .Values.hub.service.websocketPort }}
      targetPort: websocket
      {{- if and (eq .Values.hub.service.type "NodePort") .Values.hub.service.websocketNodePort }}
      nodePort: {{ .Values.hub.service.websocketNodePort }}
      {{- end }}
    - name: https
      port: {{ .Values.hub.service.httpsPort }}
      targetPort: https
      {{- if and (eq .Values.hub.service.type "NodePort") .Values.hub.service.httpsNodePort }}
      nodePort: {{ .Values.hub.service.httpsNodePort }}
      {{- end }}
---
# For Prometheus, which scrapes each Pod separately.
apiVersion: v1
kind: Service
metadata:
  name: beehive-metrics
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "beehive.labels" . | nindent 4 }}
    beehive/port: metrics
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "beehive.selector" . | nindent 4 }}
  ports:
    - { name: admin, port: 10350, targetPort: admin }
