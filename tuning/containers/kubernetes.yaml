# Three processes of two cores on three hosts: three masters, each with a replica on another host.
# node/docs/operations.md, "Containers", has the steps and the reason for each setting.
# secret.conf sets requirepass and masterauth, and cluster-secret, which closes the cluster bus.
apiVersion: v1
kind: Service
metadata:
  name: ringmaster
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: ringmaster}
  ports:
    - {name: redis, port: 6379}
    - {name: metrics, port: 9121}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ringmaster
spec:
  serviceName: ringmaster
  replicas: 3
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {app: ringmaster}
  template:
    metadata:
      labels: {app: ringmaster}
    spec:
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: ringmaster}
      securityContext:
        runAsNonRoot: true
        runAsUser: 6379
        runAsGroup: 6379
        fsGroup: 6379
      containers:
        - name: ringmaster
          image: ringmaster
          imagePullPolicy: IfNotPresent
          args: [
            "/etc/ringmaster/secret.conf",
            "--cores", "2",
            "--dir", "/data",
            "--appendonly", "yes",
            "--ingress-parallel-scripts", "tagged",
            "--maxmemory", "3gb",
            "--cluster-seeds", "ringmaster.$(NAMESPACE).svc",
            "--cluster-processes", "3",
            "--cluster-replicas", "1",
            "--cluster-role-balance", "auto",
            "--cluster-node-timeout", "5000",
            "--cluster-announce-hostname", "$(POD).ringmaster.$(NAMESPACE).svc",
            "--cluster-preferred-endpoint-type", "hostname",
            "--repl-diskless-sync-delay", "0",
            "--tls-auto-reload-interval", "60",
            "--metrics-port", "9121",
            "--metrics-bind", "* -::*"]
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          startupProbe:
            httpGet: {path: /startupz, port: 9121}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 900
          readinessProbe:
            httpGet: {path: /readyz, port: 9121}
            periodSeconds: 2
            timeoutSeconds: 2
          livenessProbe:
            httpGet: {path: /livez, port: 9121}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            limits: {cpu: "2", memory: 4Gi}
          securityContext:
            seccompProfile: {type: Localhost, localhostProfile: ringmaster.json}
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /etc/ringmaster, readOnly: true}
      volumes:
        - name: secret
          secret: {secretName: ringmaster}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 16Gi}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ringmaster
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: ringmaster}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: ringmaster
spec:
  podSelector:
    matchLabels: {app: ringmaster}
  ingress:
    - from:
        - podSelector:
            matchLabels: {app: ringmaster}
    - ports:
        - {port: 6379, endPort: 6442}
        - {port: 9121}
