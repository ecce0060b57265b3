# Requires TLS and a client certificate for all connections to the nsqds. Only the health checks
# remain available over plain HTTP. docs/getting-started/kubernetes.md explains how to create the two Secrets.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: StatefulSet, name: nsqd}
    patch: |-
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: --tls-required=true}
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: --tls-client-auth-policy=require-verify}
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: --tls-cert=/tls/tls.crt}
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: --tls-key=/tls/tls.key}
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: --tls-root-ca-file=/tls/ca.crt}
      - {op: add, path: /spec/template/spec/containers/0/ports/-, value: {name: https, containerPort: 4152}}
      # nsqctl reads these variables, in the preStop hook and under kubectl exec.
      - {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: NSQ_TLS_CERT, value: /tls/tls.crt}}
      - {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: NSQ_TLS_KEY, value: /tls/tls.key}}
      - {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: NSQ_TLS_ROOT_CA_FILE, value: /tls/ca.crt}}
      - {op: add, path: /spec/template/spec/containers/0/volumeMounts/-, value: {name: tls, mountPath: /tls, readOnly: true}}
      - {op: add, path: /spec/template/spec/volumes, value: [{name: tls, secret: {secretName: nsqd-tls}}]}
  - target: {kind: Service, name: nsqd|publish}
    patch: |-
      - {op: add, path: /spec/ports/-, value: {name: https, port: 4152}}
  - target: {kind: Deployment, name: nsqadmin}
    patch: |-
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: --http-client-tls-cert=/tls/tls.crt}
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: --http-client-tls-key=/tls/tls.key}
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: --http-client-tls-root-ca-file=/tls/ca.crt}
      - {op: add, path: /spec/template/spec/containers/0/volumeMounts, value: [{name: tls, mountPath: /tls, readOnly: true}]}
      - {op: add, path: /spec/template/spec/volumes, value: [{name: tls, secret: {secretName: nsqadmin-tls}}]}
