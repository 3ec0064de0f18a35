{{- /* The limits that RBAC cannot express. A request of `who` that matches `rule` must meet all that it `requires`. */ -}}
{{- define "beehive.policies" -}}
{{- $cloud := printf "request.userInfo.username == 'system:serviceaccount:%s:beehive'" .Release.Namespace -}}
beehive-pods:
  who: {{ $cloud }}
  rule: { apiGroups: [""], resources: [pods], operations: [UPDATE] }
  message: Beehive may change only the label beehive/role, and only on its own Pods
  requires:
    - oldObject.spec.?serviceAccountName.orValue('') == 'beehive'
    - object.spec == oldObject.spec
    - {{ include "beehive.changesOnlyMetadata" (list "labels") | quote }}
    - {{ include "beehive.changesOnly" (list "metadata.?labels" "beehive/role") | quote }}

# Kubernetes would fill a Secret of another type with the token of any ServiceAccount in the namespace.
beehive-secrets:
  who: {{ $cloud }}
  rule: { apiGroups: [""], resources: [secrets], operations: [CREATE] }
  message: Beehive may create only the Secrets that the policy names, with the type Opaque
  requires:
    - object.metadata.name in {{ include "beehive.secrets" . }}
    - object.type == 'Opaque'

beehive-webhooks:
  who: {{ $cloud }}
  rule:
    apiGroups: [admissionregistration.k8s.io]
    resources: [validatingwebhookconfigurations, mutatingwebhookconfigurations]
    operations: [UPDATE]
  message: Beehive may change only the address and the CA bundle of its webhooks
  requires:
    - {{ include "beehive.changesOnlyMetadata" list | quote }}
    - object.?webhooks.orValue([]).map(one, one.name) == oldObject.?webhooks.orValue([]).map(one, one.name)
    - >-
      object.webhooks.all(after, oldObject.webhooks.exists(before,
      {{ include "beehive.sameExcept" (list "after" "before" "clientConfig") }}))

beehive-crds:
  who: {{ $cloud }}
  rule: { apiGroups: [apiextensions.k8s.io], resources: [customresourcedefinitions], operations: [UPDATE] }
  message: Beehive may change only the address and the CA bundle of a conversion webhook
  requires:
    - {{ include "beehive.changesOnlyMetadata" list | quote }}
    - {{ include "beehive.changesOnly" (list "spec" "conversion") | quote }}
    - {{ include "beehive.changesOnly" (list "spec.?conversion" "webhook") | quote }}
    - {{ include "beehive.changesOnly" (list "spec.?conversion.?webhook" "clientConfig") | quote }}

# Another label would bring the privileged installer to any Node. A write of the status can change labels too.
beehive-nodes:
  who: {{ $cloud }}
  rule: { apiGroups: [""], resources: [nodes, nodes/status], operations: [UPDATE] }
  message: Beehive may only cordon a Node, annotate it and set its conditions and the label beehive/offline
  requires:
    - {{ include "beehive.changesOnlyMetadata" (list "annotations" "labels") | quote }}
    - {{ include "beehive.changesOnly" (list "metadata.?labels" "beehive/offline") | quote }}
    - {{ include "beehive.changesOnly" (list "spec" "unschedulable") | quote }}
    - {{ include "beehive.changesOnly" (list "status" "conditions") | quote }}

# The verb `hold` marks the users of beehive-operator. Those whom another role lets update the Node are not limited.
beehive-holds:
  who: >-
    authorizer.requestResource.check('hold').allowed() && !authorizer.requestResource.check('update').allowed()
  rule: { apiGroups: [""], resources: [nodes], operations: [UPDATE] }
  message: the role beehive-operator may change only the annotation beehive/hold; more needs the verb update on Nodes
  requires:
    - object.spec == oldObject.spec
    - {{ include "beehive.changesOnlyMetadata" (list "annotations") | quote }}
    - {{ include "beehive.changesOnly" (list "metadata.?annotations" "beehive/hold") | quote }}
{{- end -}}

{{- if include "beehive.hasPolicies" . }}
{{- range $name, $policy := include "beehive.policies" . | fromYaml }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "beehive.labels" $ | nindent 4 }}
spec:
  failurePolicy: Fail
  # The defaults are spelled out, because server-side apply compares this field as a whole.
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules: {{- list (merge (dict "apiVersions" (list "v1") "scope" "*") $policy.rule) | toYaml | nindent 6 }}
  matchConditions:
    - name: user
      expression: {{ $policy.who | quote }}
  validations:
    - reason: Forbidden
      message: {{ $policy.message | quote }}
      expression: |- {{- join " &&\n" $policy.requires | nindent 8 }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels: {{- include "beehive.labels" $ | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}
{{- end }}
