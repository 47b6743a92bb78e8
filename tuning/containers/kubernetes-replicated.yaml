# Three processes on three hosts that act as one server for any client: a master and two synchronous replicas.
# node/docs/install.md, "Containers", has the steps.
# secret.conf sets requirepass and masterauth, and cluster-secret, which closes the cluster bus.
apiVersion: v1
kind: Service
metadata:
  name: ringmaster
spec:
  # Each pod relays its clients to the master.
  selector: {app: ringmaster}
  ports:
    - {name: redis, port: 6379}
---
apiVersion: v1
kind: Service
metadata:
  name: ringmaster-members
spec:
  clusterIP: None
  # A pod becomes ready only when it has found the others. That is also why all start in parallel.
  publishNotReadyAddresses: true
  selector: {app: ringmaster}
  ports:
    - {name: metrics, port: 9121}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ringmaster
spec:
  serviceName: ringmaster-members
  replicas: 3
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {app: ringmaster}
  template:
    metadata:
      labels: {app: ringmaster}
    spec:
      # On SIGTERM, the server hands over to a replica and then saves, so it needs no preStop hook.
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
            "--cluster-layout", "replicated",
            "--synchronous-replication", "yes",
            "--ingress-port", "6379",
            "--ingress-standalone", "yes",
            "--port", "7000",
            # Each core has its own directory, so their number must not depend on the host.
            "--cores", "2",
            "--dir", "/data",
            # A master that restarts before it is replaced must still have all its writes.
            "--appendonly", "yes",
            "--ingress-parallel-scripts", "tagged",
            # Snapshots, buffers, fragmentation and a full sync need the rest of the memory limit.
            "--maxmemory", "3gb",
            "--cluster-seeds", "ringmaster-members.$(NAMESPACE).svc:7000",
            "--cluster-processes", "3",
            # Requests wait for about this long when the host of the master fails.
            "--cluster-node-timeout", "5000",
            # A pod that restarts needs no full sync if the writes that it has missed fit in here.
            "--repl-backlog-size", "256mb",
            "--repl-diskless-sync-delay", "0",
            # A renewed certificate in the secret takes effect without a restart.
            "--tls-auto-reload-interval", "60",
            "--metrics-port", "9121",
            # The kubelet sends its probes to the pod's address.
            "--metrics-bind", "* -::*"]
          env:
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          # Loading a large data set must not be mistaken for a hang.
          startupProbe:
            httpGet: {path: /startupz, port: 9121}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 900
          # A rolling update waits until the group has a master and the pod is in sync.
          readinessProbe:
            httpGet: {path: /readyz, port: 9121}
            periodSeconds: 2
            timeoutSeconds: 2
          # A pod is restarted only if a core hangs, not because the group is down.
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
  # The volume also stores the node IDs. The server writes nowhere else.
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
  # A failover needs a majority of the members, so only one process may be down at a time.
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
    # Other pods reach the ingress and the metrics, but not the cluster bus.
    - ports:
        - {port: 6379}
        - {port: 9121}
