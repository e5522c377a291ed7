# Two daemons behind one service. One owns the streams, and the other passes its clients on and stands by.
#
# Push the image of packaging/container to your registry, and put its name and your store below. Then:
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
      # Otherwise the service's name makes variables that begin with LOGHOLD_.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 65534, runAsGroup: 65534, fsGroup: 65534}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: loghold}
      containers:
        - name: loghold
          image: loghold
          # The volume belongs to root, so the daemon makes a directory of its own in it.
          args: [/data/loghold, --kafka, "0.0.0.0:9092", --kafka-advertised, "loghold:9092", --keys, /secrets/keys, --http-token, /secrets/token]
          env:
            - {name: LOGHOLD_STREAMS_STORE, value: "s3://lake/tables"}
            - {name: LOGHOLD_ACK, value: bucket}
            - {name: LOGHOLD_DATA_DIR, value: /data/loghold}
            - name: LOGHOLD_ADVERTISE
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
          envFrom:
            - secretRef: {name: loghold-bucket}
          ports:
            - {name: engines, containerPort: 9000}
            - {name: kafka, containerPort: 9092}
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
            # The service needs a moment until it sends no more connections here.
            preStop:
              exec: {command: [sleep, "3"]}
          resources:
            requests: {cpu: "1", memory: 2Gi}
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
  selector: {app: loghold}
  ports:
    - {name: engines, port: 9000}
    - {name: kafka, port: 9092}
    - {name: http, port: 9700}
