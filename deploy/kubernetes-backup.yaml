# Backs up the cluster of kubernetes.yaml every hour, and keeps 14 days of backups. Set the image name below, and then:
#
#     kubectl apply --filename deploy/kubernetes-backup.yaml
#
# If the nodes require tokens, store one that can read all counters. See docs/backup.md.
#
#     kubectl create secret generic quorate-backup --from-literal token=quorate_…
#
# If they use TLS, uncomment this file in kustomization.yaml, and apply that instead.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: quorate-backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 10Gi
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: quorate-backup
spec:
  schedule: "0 * * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      activeDeadlineSeconds: 3000
      template:
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile:
              type: RuntimeDefault
          containers:
            - name: backup
              image: quorate:2.0.0
              env:
                # The Service covers any further pods. It comes last, because it routes to a hung pod until its probe fails.
                - name: QUORATE_NODE
                  value: quorate-0.quorate-nodes,quorate-1.quorate-nodes,quorate-2.quorate-nodes,quorate
                - name: QUORATE_TOKEN
                  valueFrom:
                    secretKeyRef:
                      name: quorate-backup
                      key: token
                      optional: true
              # With -e, old backups are deleted only after a successful export.
              command: ["sh", "-ec"]
              args:
                - |
                  stamp=`date -u +%Y%m%dT%H%M%SZ`
                  quorate export --output "/backups/quorate-$stamp.ndjson"
                  find /backups -maxdepth 1 -name 'quorate-*.ndjson*' -mtime +13 -delete
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              volumeMounts:
                - name: backups
                  mountPath: /backups
          volumes:
            - name: backups
              persistentVolumeClaim:
                claimName: quorate-backups
