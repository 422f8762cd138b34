# Runs a rumord agent on every Kubernetes node (1.27 or later), using host networking. Pods query
# their node's agent at status.hostIP, port 7481, and see a failed node within seconds. For a
# standalone cluster, see statefulset.yaml.
#
# Build the image (../container/Containerfile), push it to your registry, and set `image` below.
#
#   kubectl create namespace rumord
#   kubectl -n rumord create secret generic rumord-keys --from-literal=keys="$(rumord keygen)"
#   kubectl -n rumord apply -f daemonset.yaml
#
# Open UDP and TCP port 7480 between the nodes. The namespace must allow host networking and hostPath
# volumes. With Pod Security admission, label it pod-security.kubernetes.io/enforce=privileged.

apiVersion: v1
kind: Service
metadata:
  name: rumord-nodes
  labels: {app.kubernetes.io/name: rumord-nodes}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: rumord-nodes}
  ports:
    - name: gossip-udp
      protocol: UDP
      port: 7480
      targetPort: gossip-udp
    - name: gossip-tcp
      protocol: TCP
      port: 7480
      targetPort: gossip-tcp
    - name: http
      port: 7481
      targetPort: http
---
# GKE admits the priority class below only in a namespace with a quota for it.
apiVersion: v1
kind: ResourceQuota
metadata:
  name: rumord-nodes
  labels: {app.kubernetes.io/name: rumord-nodes}
spec:
  hard: {pods: "1G"}
  scopeSelector:
    matchExpressions:
      - {scopeName: PriorityClass, operator: In, values: [system-node-critical]}
---
# There is no disruption budget: drains skip DaemonSet pods, and Kubernetes cannot compute a budget's
# maxUnavailable for them. updateStrategy limits disruption during rollouts.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: rumord-nodes
  labels: {app.kubernetes.io/name: rumord-nodes}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: rumord-nodes}
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 1}
  template:
    metadata:
      labels: {app.kubernetes.io/name: rumord-nodes}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "7481"
    spec:
      hostNetwork: true
      # Resolves Service names despite host networking.
      dnsPolicy: ClusterFirstWithHostNet
      priorityClassName: system-node-critical
      # Must exceed leave_timeout (5 s by default).
      terminationGracePeriodSeconds: 20
      automountServiceAccountToken: false
      # Run on tainted nodes too.
      tolerations:
        - operator: Exists
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      initContainers:
        # The kubelet creates the host directory as root, but the agent runs unprivileged.
        - name: own-data
          image: busybox:1
          command: [chown, "65532:65532", /var/lib/rumord]
          securityContext:
            runAsNonRoot: false
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
              add: [CHOWN]
          volumeMounts:
            - name: data
              mountPath: /var/lib/rumord
      containers:
        - name: rumord
          image: rumord:local
          args:
            - agent
            - --name=$(NODE_NAME)
            - --cluster=$(POD_NAMESPACE)
            - --bind=$(HOST_IP)
            - --join=rumord-nodes.$(POD_NAMESPACE).svc
            # Only loopback accepts writes: from `kubectl exec`, the node and pods with host networking.
            - --http=$(HOST_IP),127.0.0.1
            - --data-dir=/var/lib/rumord
            # Keeps the member's services in discovery during a rollout.
            - --restart-on-sigterm=on
            - --key-file=/etc/rumord-keys/keys
            # On autoscaled nodes, this makes the cluster forget a deleted node.
            # - --ephemeral=5m
          env:
            # Referenced as $(NAME) in args.
            - name: NODE_NAME
              valueFrom:
                fieldRef: {fieldPath: spec.nodeName}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: HOST_IP
              valueFrom:
                fieldRef: {fieldPath: status.hostIP}
          ports:
            - name: gossip-udp
              protocol: UDP
              containerPort: 7480
              hostPort: 7480
            - name: gossip-tcp
              protocol: TCP
              containerPort: 7480
              hostPort: 7480
            - name: http
              containerPort: 7481
              hostPort: 7481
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
        - name: data
          hostPath:
            path: /var/lib/rumord
            type: DirectoryOrCreate
        - name: keys
          secret:
            secretName: rumord-keys
            defaultMode: 0400
