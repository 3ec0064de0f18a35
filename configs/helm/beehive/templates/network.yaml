{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: beehive
  namespace: {{ .Release.Namespace }}
  labels: {{- include "beehive.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "beehive.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # Edge hosts and the API server come from outside the Pod network, so no selector can match them.
    - ports: [{ port: 10000 }, { port: 10002 }, { port: 9443 }]
    - ports: [{ port: 10350 }]
      from:
        {{- if .Values.networkPolicy.metricsFrom }}
        {{- toYaml .Values.networkPolicy.metricsFrom | nindent 8 }}
        {{- else }}
        - namespaceSelector: {}
        {{- end }}
{{- end }}
