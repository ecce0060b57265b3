# The Raft port (4162) is unauthenticated, so only members may reach it. The other ports are open.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: nsqlookupd
spec:
  podSelector:
    matchLabels: {app: nsqlookupd}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: 4160}
        - {port: 4161}
    - from:
        - podSelector:
            matchLabels: {app: nsqlookupd}
      ports:
        - {port: 4162}
