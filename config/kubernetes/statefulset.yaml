# Runs a five-member rumord cluster on Kubernetes (1.27 or later). Member names and identities survive
# pod restarts. Applications use the Service `rumord-http`. For an agent on every node, see
# daemonset.yaml.
#
# Build the image (../container/Containerfile), push it to your registry, and set `image` below.
#
#   kubectl create namespace rumord
#   kubectl -n rumord create secret generic rumord-keys --from-literal=keys="$(rumord keygen)"
#   kubectl -n rumord apply -f statefulset.yaml
#   kubectl -n rumord port-forward rumord-0 7481
#   rumord members
#
# The pods join through the headless Service and resolve its name periodically, so their addresses may
# change. It needs publishNotReadyAddresses, because a pod is not ready until it has joined.
#
# The HTTP API is read-only because other pods can reach it. To allow writes, and to let them
# read events, add --http-token-file with a Secret of NAME:TOKEN lines. `rumord keys` and `rumord
# voters` work through `kubectl exec` without one. Scrape /metrics on the `http` port of every pod.

apiVersion: v1
kind: Service
metadata:
  name: rumord
  labels: {app.kubernetes.io/name: rumord}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: rumord}
  ports:
    - name: gossip-udp
      protocol: UDP
      port: 7480
      targetPort: gossip-udp
    - name: gossip-tcp
      protocol: TCP
      port: 7480
      targetPort: gossip-tcp
---
apiVersion: v1
kind: Service
metadata:
  name: rumord-http
  labels: {app.kubernetes.io/name: rumord}
spec:
  # Indexes and event ids are valid only on the agent that gave them out.
  sessionAffinity: ClientIP
  selector: {app.kubernetes.io/name: rumord}
  ports:
    - name: http
      port: 7481
      targetPort: http
---
# Node drains evict one member at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: rumord
  labels: {app.kubernetes.io/name: rumord}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: rumord}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: rumord
  labels: {app.kubernetes.io/name: rumord}
spec:
  serviceName: rumord
  replicas: 5
  # Members can start in any order.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: rumord}
  template:
    metadata:
      labels: {app.kubernetes.io/name: rumord}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "7481"
    spec:
      # Must exceed leave_timeout (5 s by default), or a stopping member may be declared dead.
      terminationGracePeriodSeconds: 20
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: rumord}
      containers:
        - name: rumord
          image: rumord:local
          args:
            - agent
            - --name=$(POD_NAME)
            - --cluster=$(POD_NAMESPACE)
            - --advertise=$(POD_IP)
            - --join=rumord.$(POD_NAMESPACE).svc
            # Listens on IPv4 and IPv6.
            - --http=[::]:7481
            - --data-dir=/var/lib/rumord
            # Keeps the member's services in discovery during a rollout.
            - --restart-on-sigterm=on
            - --key-file=/etc/rumord-keys/keys
          env:
            # Referenced as $(NAME) in args.
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: POD_IP
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
          ports:
            - name: gossip-udp
              protocol: UDP
              containerPort: 7480
            - name: gossip-tcp
              protocol: TCP
              containerPort: 7480
            - name: http
              containerPort: 7481
          startupProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 1
            failureThreshold: 30
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            requests:
              cpu: 50m
              memory: 32Mi
            # No CPU limit: a throttled agent misses probes and may be declared dead.
            limits:
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/rumord
            - name: keys
              mountPath: /etc/rumord-keys
              readOnly: true
      volumes:
        - name: keys
          secret:
            secretName: rumord-keys
            defaultMode: 0400
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 1Gi
