# Adds TLS to compose.yaml, for HTTP, Redis, gRPC and the links between the nodes. After the first commands in that file:
#
#     quorate certs --dir deploy/certs quorate-1 quorate-2 quorate-3
#     chmod a+r deploy/certs/ca.pem deploy/certs/quorate-*.pem
#     docker compose --project-name quorate --file deploy/compose.yaml --file deploy/compose-tls.yaml up --build
#     curl --cacert deploy/certs/ca.pem -H "Authorization: Bearer $QUORATE_TOKEN" -d 5 https://127.0.0.1:7777/counter/apples
#
# The containers run as another user, hence the chmod. On the host, the directory's mode still keeps the keys private.
# Compose mounts each secret as a single file, so restart the containers after `quorate certs --renew`.

x-tls: &tls
  environment:
    QUORATE_TLS_CERT: /run/secrets/cert
    QUORATE_TLS_KEY: /run/secrets/key
    QUORATE_TLS_CA: /run/secrets/ca
  healthcheck:
    # BusyBox's wget can't verify certificates. This command fails unless the node is ready.
    test: quorate status --json > /dev/null
    interval: 15s

services:
  quorate-1:
    <<: *tls
    secrets: [ca, { source: cert-1, target: cert }, { source: key-1, target: key }]
  quorate-2:
    <<: *tls
    secrets: [ca, { source: cert-2, target: cert }, { source: key-2, target: key }]
  quorate-3:
    <<: *tls
    secrets: [ca, { source: cert-3, target: cert }, { source: key-3, target: key }]
  configure: &client
    environment:
      QUORATE_TLS_CA: /run/secrets/ca
    secrets: [ca]
  restore: *client

secrets:
  ca: { file: certs/ca.pem }
  cert-1: { file: certs/quorate-1.pem }
  cert-2: { file: certs/quorate-2.pem }
  cert-3: { file: certs/quorate-3.pem }
  key-1: { file: certs/quorate-1-key.pem }
  key-2: { file: certs/quorate-2-key.pem }
  key-3: { file: certs/quorate-3-key.pem }
