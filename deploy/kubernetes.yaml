# A three-node cluster with one volume per node. Push the image to your registry, and set both `image` fields. Then create
# an admin token and the nodes' shared secret, without which the pods don't start, and apply this file:
#
#     (umask 077 && quorate tokens add admin --admin > admin.token && head -c 32 /dev/urandom | base64 > quorate-secret)
#     kubectl create secret generic quorate --from-file secret=quorate-secret --from-file quorate-tokens.json
#     kubectl create secret generic quorate-bootstrap --from-file token=admin.token
#     kubectl apply --filename deploy/kubernetes.yaml
#
# Clients connect to the Service `quorate`: HTTP on port 7777, Redis on 6379, and Envoy's rate limit service on 8081.
# Each needs a token. kustomization.yaml adds TLS. After changing the pod template, apply this file again and run
# deploy/kubernetes-rollout.sh. docs/operate/kubernetes.md covers upgrades and scaling.
#
# Backups are off until the pods start with this Secret. kubernetes-restore.yaml restores them. See docs/operate/backup.md.
#
#     kubectl create secret generic quorate-backup --from-literal QUORATE_BACKUP=s3://my-bucket/quorate \
#       --from-literal AWS_ACCESS_KEY_ID="$AWS_ACCESS_KEY_ID" --from-literal AWS_SECRET_ACCESS_KEY="$AWS_SECRET_ACCESS_KEY"
apiVersion: v1
kind: ConfigMap
metadata:
  name: quorate-policies
data:
  # Edit this and apply the file. The nodes reload it without a rollout. See docs/build/plans.md.
  policies.yaml: |
    policies:
      # Limits counters such as example/user=alice, which Envoy calls the domain "example" with the descriptor user=alice.
      example: { prefix: "example/user=", expire: 1h, limit: 100/day }
---
apiVersion: v1
kind: Service
metadata:
  name: quorate
  labels: &labels
    app.kubernetes.io/name: quorate
spec:
  selector: *labels
  ports:
    # Nodes upgrade their connections on this port to their own protocol, which a service mesh refuses on one named http.
    - name: tcp-api
      port: 7777
    - name: redis
      port: 6379
    - name: grpc
      port: 8081
---
# Gives each node a stable DNS name, such as quorate-0.quorate-nodes.
apiVersion: v1
kind: Service
metadata:
  name: quorate-nodes
  labels: &labels
    app.kubernetes.io/name: quorate
spec:
  clusterIP: None
  # Nodes must resolve each other before they can become ready.
  publishNotReadyAddresses: true
  selector: *labels
  ports:
    - name: tcp-api
      port: 7777
    - name: redis
      port: 6379
    - name: grpc
      port: 8081
---
# Blocks the eviction of a healthy pod while another is down, during both node drains and rollouts.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quorate
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorate
  labels: &labels
    app.kubernetes.io/name: quorate
spec:
  serviceName: quorate-nodes
  # Scale by editing this number. The next `kubectl apply` would undo a `kubectl scale`.
  replicas: 3
  # A pod is ready only once it reaches a majority, so OrderedReady would wait for the first pod forever.
  podManagementPolicy: Parallel
  # With Parallel, RollingUpdate deletes a healthy pod even while another is down, and it ignores the disruption budget.
  # kubernetes-rollout.sh evicts the pods instead.
  updateStrategy:
    type: OnDelete
    # Clears the default when this file is applied to an existing StatefulSet.
    rollingUpdate: null
  # Scaling down by mistake, even to zero, must not delete data.
  persistentVolumeClaimRetentionPolicy:
    whenScaled: Retain
    whenDeleted: Retain
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
    spec:
      topologySpreadConstraints:
        # No machine may run a majority, so a drained pod waits for a free one. Kubernetes would never move it back.
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          # To try Quorate on a single machine, as with kind or minikube, remove this line.
          minDomains: 3
          labelSelector:
            matchLabels: *labels
        # DoNotSchedule would rule out every machine without a zone label. Use it if all of yours have one.
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: *labels
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      automountServiceAccountToken: false
      # This includes the preStop pause.
      terminationGracePeriodSeconds: 15
      containers:
        - name: quorate
          image: quorate:4.0.0
          # QUORATE_BACKUP, and the bucket's credentials. It can also set AWS_REGION, AWS_ENDPOINT_URL and QUORATE_BACKUP_RETENTION.
          envFrom:
            - secretRef:
                name: quorate-backup
                optional: true
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: QUORATE_ADVERTISE
              value: $(POD_NAME).quorate-nodes
            - name: QUORATE_REDIS
              value: "[::]:6379"
            - name: QUORATE_GRPC
              value: "[::]:8081"
            - name: QUORATE_POLICIES
              value: /etc/quorate/policies/policies.yaml
            - name: QUORATE_TOKENS
              value: /etc/quorate/auth/quorate-tokens.json
            - name: QUORATE_SECRET
              value: /etc/quorate/auth/secret
            # For commands such as `kubectl exec quorate-0 -- quorate status`. The shared secret already gives a pod full access.
            - name: QUORATE_TOKEN
              valueFrom:
                secretKeyRef:
                  name: quorate-bootstrap
                  key: token
            # Without this, a removed node exits at every start, so its volume could not be reused.
            - name: QUORATE_REMOVED_DATA
              value: archive
            # This many keys fit on the volume below. Raise both together.
            # With gateways or the client's middleware, stay below half of it: see docs/operate/repair.md#too-many-keys.
            - name: QUORATE_MAX_KEYS
              value: "1200000"
          ports:
            - name: tcp-api
              containerPort: 7777
            - name: redis
              containerPort: 6379
            - name: grpc
              containerPort: 8081
          # Allow time to recover a large data directory.
          startupProbe:
            httpGet:
              path: /livez
              port: tcp-api
            periodSeconds: 1
            failureThreshold: 600
          livenessProbe:
            httpGet:
              path: /livez
              port: tcp-api
            timeoutSeconds: 5
          readinessProbe:
            httpGet:
              path: /readyz
              port: tcp-api
            periodSeconds: 2
          # Proxies learn only after a moment that a pod is terminating, and a node stops listening soon after SIGTERM.
          lifecycle:
            preStop:
              sleep:
                seconds: 5
          resources:
            requests:
              cpu: 500m
              # At least 256Mi, plus the data that is in use. A node sizes itself by its limit: see docs/operate/size.md#memory.
              memory: 512Mi
            limits:
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data
            # Mount the whole directory. Kubernetes never updates a file that is mounted with subPath.
            - name: policies
              mountPath: /etc/quorate/policies
              readOnly: true
            - name: auth
              mountPath: /etc/quorate/auth
              readOnly: true
      volumes:
        - name: auth
          secret:
            secretName: quorate
            defaultMode: 0440
        - name: policies
          configMap:
            name: quorate-policies
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 1Gi
---
# Sends a new cluster its initial membership and exits. This is a bare Pod because a Job's image is immutable, which
# would make every later `kubectl apply` with a new image fail.
apiVersion: v1
kind: Pod
metadata:
  name: quorate-bootstrap
spec:
  restartPolicy: OnFailure
  automountServiceAccountToken: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: bootstrap
      image: quorate:4.0.0
      env:
        - name: QUORATE_TOKEN
          valueFrom:
            secretKeyRef:
              name: quorate-bootstrap
              key: token
        # If this is "true", the nodes stay empty until kubernetes-restore.yaml creates the cluster.
        - name: QUORATE_AWAIT_RESTORE
          valueFrom:
            configMapKeyRef:
              name: quorate-bootstrap
              key: await-restore
              optional: true
      command: ["sh", "-ec"]
      args:
        - |
          if [ "${QUORATE_AWAIT_RESTORE:-}" = true ]; then exit 0; fi
          # An empty node may just have lost its volume, so bootstrap only if no node has a membership yet.
          nodes='quorate-0.quorate-nodes quorate-1.quorate-nodes quorate-2.quorate-nodes'
          for node in $nodes; do
            until config=$(quorate members --json --node $node); do sleep 1; done
            if echo "$config" | grep -q '"epoch":[1-9]'; then exit 0; fi
          done
          # A cluster that has grown may survive in later pods.
          if quorate members --json --node quorate-3.quorate-nodes 2>/dev/null | grep -q '"epoch":[1-9]'; then exit 0; fi
          quorate members add $nodes --node quorate-0.quorate-nodes
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
