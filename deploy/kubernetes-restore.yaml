# Restores the cluster of kubernetes.yaml from the location in the Secret quorate-backup. The nodes must be running on empty
# volumes: see "Restore with Compose or Kubernetes" in docs/operate/restore.md. Set `image` and `args` below, and run:
#
#     kubectl replace --force --filename deploy/kubernetes-restore.yaml
#     kubectl logs --follow job/quorate-restore
#
# The first command also replaces the Job of an earlier attempt. The second works once the pod has started.
# This file needs no changes for TLS.
apiVersion: batch/v1
kind: Job
metadata:
  name: quorate-restore
spec:
  # Most failures need a decision, such as which cluster or time to restore. The log says what to do.
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: restore
          image: quorate:4.0.0
          # Options of `quorate restore`, such as ["--at=2027-02-01T09:30:00Z", "--cluster=7015d3df", "--advance=ids/=1000000"].
          args: []
          command:
            - sh
            - -ec
            - |
              : "${QUORATE_BACKUP:?must be set in the Secret quorate-backup}"
              if [ -e /etc/quorate/tls/ca.crt ]; then export QUORATE_TLS_CA=/etc/quorate/tls/ca.crt; fi
              members=quorate-0.quorate-nodes,quorate-1.quorate-nodes,quorate-2.quorate-nodes
              # The nodes may still be waiting for their new volumes.
              for node in `echo $members | tr , ' '`; do
                until quorate members --json --node $node > /dev/null; do sleep 1; done
              done
              exec quorate restore "$QUORATE_BACKUP" --members $members "$@"
            - sh
          envFrom:
            - secretRef:
                name: quorate-backup
          env:
            - name: QUORATE_TOKEN
              valueFrom:
                secretKeyRef:
                  name: quorate-bootstrap
                  key: token
          # A restore reads hundreds of files at once, so it doesn't share a node's memory limit.
          resources:
            requests:
              cpu: 500m
              memory: 512Mi
            limits:
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: tls
              mountPath: /etc/quorate/tls
              readOnly: true
      volumes:
        # It is empty unless the nodes use TLS. It has only the CA, because the key would let this pod act as a node.
        - name: tls
          secret:
            secretName: quorate-tls
            optional: true
            items: [{ key: ca.crt, path: ca.crt }]
