# SPDX-License-Identifier: MIT
#
# An encrypted search on three pods, for Kubernetes 1.31 or later; see docs/guide/launchers.md.
# It needs the Secret gradwire-key, and vectors.npy in the volume of the claim gradwire-work.

# This gives the first pod the name search-0.search.
apiVersion: v1
kind: Service
metadata:
  name: search
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    job-name: search
---
apiVersion: batch/v1
kind: Job
metadata:
  name: search
spec:
  completionMode: Indexed
  completions: &pods 3
  parallelism: *pods
  backoffLimit: 10
  # The first pod writes the result. A different one that restarts after that must not fail the Job.
  successPolicy:
    rules:
      - succeededIndexes: "0"
  template:
    spec:
      subdomain: search
      restartPolicy: OnFailure
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        # Otherwise every pod runs chown and chmod over the whole volume when it starts.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: gradwire
          image: registry.example.com/gradwire:latest
          command: [gradwire-coordinator, launch]
          args: [nearest, vectors.npy, --top, "10", -o, neighbours.npz, --token-file, /etc/gradwire/key]
          env:
            - name: WORLD_SIZE # It must equal completions.
              value: "3"
            - name: MASTER_ADDR
              value: search-0.search
          resources:
            limits:
              cpu: "4"
              memory: 4Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: key, mountPath: /etc/gradwire, readOnly: true}
            - {name: work, mountPath: /work}
            - {name: home, mountPath: /home/gradwire}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: key
          secret:
            secretName: gradwire-key
        - name: work
          persistentVolumeClaim:
            claimName: gradwire-work
        - name: home
          emptyDir: {}
        - name: tmp
          emptyDir: {}
