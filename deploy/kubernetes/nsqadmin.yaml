# Every client that can reach nsqadmin can empty and delete topics, and kubectl port-forward has full
# access. See docs/reference/nsqadmin.md for users and roles.
apiVersion: v1
kind: Service
metadata:
  name: nsqadmin
spec:
  selector: {app: nsqadmin}
  ports:
    - {name: http, port: 4171}
---
# Resolves to the addresses of the nsqadmin pods, for the daemons' --allow-config-from-cidr.
apiVersion: v1
kind: Service
metadata:
  name: nsqadmin-pods
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: nsqadmin}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: nsqadmin
spec:
  selector:
    matchLabels: {app: nsqadmin}
  template:
    metadata:
      labels: {app: nsqadmin}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: nsqadmin
          image: nsqraft
          imagePullPolicy: IfNotPresent
          command: [/nsqadmin]
          args:
            - --lookupd-http-address=nsqlookupd-0.nsqlookupd:4161
            - --lookupd-http-address=nsqlookupd-1.nsqlookupd:4161
            - --lookupd-http-address=nsqlookupd-2.nsqlookupd:4161
          ports:
            - {name: http, containerPort: 4171}
          livenessProbe:
            httpGet: {path: /livez, port: http}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: http}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
