# Runs a rumord-sim sweep as an Indexed Job (Kubernetes 1.33 or later). Each shard has its own pod
# and writes one file to a shared volume.
#
# The image needs glibc and rumord-sim in its PATH (`cargo build --release -p rumord-sim`). To run
# another experiment, change the arguments after `sweep`. To change the number of shards, replace 12
# in both `completions` and `--shard`.
#
#   kubectl apply -f sweep-job.yaml
#   kubectl wait --for=condition=complete --timeout=6h job/rumord-sweep
#
# A job with a failed shard never completes; check `kubectl get job rumord-sweep`.
#
# Copy the files from the volume and merge them. The output and exit code are the same as those of
# an unsharded run:
#
#   kubectl run results --image=busybox --restart=Never --overrides='{"spec": {
#     "volumes": [{"name": "results", "persistentVolumeClaim": {"claimName": "rumord-sweep"}}],
#     "containers": [{"name": "results", "image": "busybox", "command": ["sleep", "3600"],
#       "volumeMounts": [{"name": "results", "mountPath": "/results"}]}]}}'
#   kubectl wait --for=condition=ready pod/results
#   kubectl cp results:/results results
#   rumord-sim merge results --out report
#
# `merge` reports missing shards. A shard that exits with code 1 has found a violated guarantee. It
# still writes its file, and `merge` shows the violation.

apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: rumord-sweep
spec:
  # Pods on several nodes write to this volume. Without a ReadWriteMany storage class, use
  # ReadWriteOnce and pin the pods to one node.
  accessModes: [ReadWriteMany]
  resources:
    requests:
      storage: 1Gi
---
apiVersion: batch/v1
kind: Job
metadata:
  name: rumord-sweep
spec:
  completionMode: Indexed
  # The number of shards. Must match the total in --shard.
  completions: 12
  # The number of shards that run concurrently.
  parallelism: 4
  # Retries are per shard, so one bad node does not fail the sweep.
  backoffLimitPerIndex: 3
  podFailurePolicy:
    rules:
      # A drained or lost node does not count as a failure.
      - action: Ignore
        onPodConditions:
          - type: DisruptionTarget
            status: "True"
      # Violations are deterministic, so do not retry them.
      - action: FailIndex
        onExitCodes:
          containerName: sweep
          operator: In
          values: [1]
  template:
    spec:
      # Required by podFailurePolicy.
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: sweep
          image: rumord-sim:local
          command: [rumord-sim]
          args:
            - sweep
            - --shard=$(JOB_COMPLETION_INDEX)/12
            - detect
            - --nodes=128
            - --loss=0,0.1,0.3
            - --runs=1200
            - --threads=2
            - --out=/results
          env:
            # Referenced as $(NAME) in args.
            - name: JOB_COMPLETION_INDEX
              valueFrom:
                fieldRef:
                  fieldPath: metadata.annotations['batch.kubernetes.io/job-completion-index']
          resources:
            # One CPU per thread. `detect` with 128 members needs little memory; `converge` with
            # 4096 members needs 1.3 GiB per thread.
            requests:
              cpu: "2"
              memory: 256Mi
            limits:
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: results
              mountPath: /results
      volumes:
        - name: results
          persistentVolumeClaim:
            claimName: rumord-sweep
