# Two servers behind one Service: the owner of the streams, and a standby that proxies requests to it until a failover.
#
# Push the image of packaging/container to your registry, and set the image name and your store below. Then:
# kubectl create secret generic loghold --from-file keys=KEYS-FILE --from-file token=TOKEN-FILE
# kubectl create secret generic loghold-bucket --from-env-file CREDENTIALS-FILE
# kubectl apply -f packaging/kubernetes/loghold.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: loghold
spec:
  replicas: 2
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels: {app: loghold}
  template:
    metadata:
      labels: {app: loghold}
    spec:
      # Otherwise Kubernetes injects LOGHOLD_ environment variables, derived from the Service name.
      enableServiceLinks: false
      automountServiceAccountToken: false
      # With the container's securityContext, this meets the Pod Security Standard `restricted`.
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        runAsGroup: 65534
        fsGroup: 65534
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: loghold}
      containers:
        - name: loghold
          image: loghold
          # A pod with an IPv6 address listens on [::], which accepts IPv4 too. Other pods may lack IPv6 altogether.
          command:
            - sh
            - -c
            - |
              case "$POD_IPS" in *:*) any='[::]' ;; *) any=0.0.0.0 ;; esac
              exec /usr/bin/loghold serve --s3 "$any:9000" --kafka "$any:9092" --postgres "$any:5432" --http "$any:9700" "$@"
            - sh
          args:
            # The volume belongs to root, so the server creates its own subdirectory.
            - /data/loghold
            # Kafka clients connect to this name, which resolves in every Kubernetes namespace.
            - --kafka-advertised
            - loghold.$(POD_NAMESPACE).svc:9092
            # The journal makes records durable, so sealing can wait, which saves requests to the bucket.
            - --seal-after
            - 15m
            - --cache-size
            - 4GiB
            - --keys
            - /secrets/keys
            - --http-token
            - /secrets/token
          env:
            - {name: LOGHOLD_STREAMS_STORE, value: "s3://lake/tables"}
            - {name: LOGHOLD_ACK, value: bucket}
            - {name: LOGHOLD_DATA_DIR, value: /data/loghold}
            - name: LOGHOLD_ADVERTISE
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
            - name: POD_IPS
              valueFrom:
                fieldRef: {fieldPath: status.podIPs}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
          envFrom:
            - secretRef: {name: loghold-bucket}
          ports:
            - {name: engines, containerPort: 9000}
            - {name: kafka, containerPort: 9092}
            - {name: postgres, containerPort: 5432}
            - {name: http, containerPort: 9700}
          startupProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /livez, port: http}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
          lifecycle:
            # Wait until the Service has stopped routing new connections to this pod.
            preStop:
              exec: {command: [sleep, "3"]}
          resources:
            # The storage is for the cache and the logs, which retain seven days unless you set --keep. A node that runs short
            # of disk space first evicts the pods that exceed their request, so raise it to fit your streams.
            requests: {cpu: "1", memory: 2Gi, ephemeral-storage: 10Gi}
            limits: {memory: 2Gi}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /secrets, readOnly: true}
      volumes:
        - {name: data, emptyDir: {}}
        - name: secrets
          secret: {secretName: loghold, defaultMode: 0440}
---
apiVersion: v1
kind: Service
metadata:
  name: loghold
spec:
  ipFamilyPolicy: PreferDualStack
  selector: {app: loghold}
  ports:
    - {name: engines, port: 9000}
    - {name: kafka, port: 9092}
    - {name: postgres, port: 5432}
    - {name: http, port: 9700}
---
# Draining nodes evicts one pod at a time, so the other one can take over.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: loghold
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: loghold}
