# Lets a terminating nsqd pod read its StatefulSet, to distinguish a scale-down from a restart.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: nsqd
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: nsqd
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [nsqd], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: nsqd
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: nsqd}
subjects:
  - {kind: ServiceAccount, name: nsqd}
