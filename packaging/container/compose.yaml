# Loghold with MinIO as its store. Loghold needs no volume, because every acknowledged write is in the bucket.
#
# export LOGHOLD_TOKEN=$(openssl rand -hex 32) LOGHOLD_CATALOG_KEY=analyst:$(openssl rand -hex 32) MINIO_PASSWORD=$(openssl rand -hex 32)
# docker compose -f packaging/container/compose.yaml up
#
# If the host cannot reach container addresses, as with Docker Desktop, its Kafka clients need
# LOGHOLD_KAFKA_ADVERTISED: 127.0.0.1:9092 in the environment of loghold.
services:
  minio:
    image: quay.io/minio/minio:RELEASE.2025-01-20T14-49-07Z
    # MinIO treats a top-level directory as a bucket.
    entrypoint: [sh, -c, "mkdir -p /data/lake && exec minio server /data --address :9100"]
    environment:
      MINIO_ROOT_USER: loghold
      MINIO_ROOT_PASSWORD: ${MINIO_PASSWORD:?}
    volumes: ["lake:/data"]
  loghold:
    build: {context: ../.., dockerfile: packaging/container/Containerfile}
    depends_on: [minio]
    restart: unless-stopped
    # The journal makes records durable, so sealing can wait, which saves requests to the bucket.
    command: [/data, --seal-after, 15m, --kafka, "0.0.0.0:9092", --postgres, "0.0.0.0:5432", --keys, /run/secrets/keys, --http-token, /run/secrets/token]
    environment:
      LOGHOLD_STREAMS_STORE: s3://lake/tables
      LOGHOLD_ACK: bucket
      AWS_ENDPOINT_URL: http://minio:9100
      AWS_ALLOW_HTTP: "true"
      AWS_REGION: us-east-1
      AWS_ACCESS_KEY_ID: loghold
      AWS_SECRET_ACCESS_KEY: ${MINIO_PASSWORD:?}
    secrets: [keys, token]
    # Host port 5433 avoids a conflict with a local PostgreSQL.
    ports: ["127.0.0.1:5433:5432", "127.0.0.1:9000:9000", "127.0.0.1:9092:9092", "127.0.0.1:9700:9700"]
secrets:
  keys: {environment: LOGHOLD_CATALOG_KEY}
  token: {environment: LOGHOLD_TOKEN}
volumes:
  lake: {}
