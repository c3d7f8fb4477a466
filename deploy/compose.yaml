# A three-node cluster on one machine, with one volume per node. After `npm run release`:
#
#     docker compose --project-name quorate --file deploy/compose.yaml up --build
#     curl -d 5 http://127.0.0.1:7777/counter/apples
#     redis-cli INCR apples
#
# The nodes serve HTTP on ports 7777 to 7779, Redis on 6379 to 6381, and Envoy's rate limit service on 8081 to 8083.
# They reload policies/policies.yaml when it changes. compose-tls.yaml adds TLS.
#
# Backups are off unless QUORATE_BACKUP is set, in your shell or in the file .env next to this one. See docs/backup.md.

# Mount the whole directory. A mount of the file would keep the old contents after an editor has replaced it.
x-policies: &policies ./policies:/etc/quorate/policies:ro,z

x-node: &node
  image: quorate
  build:
    context: ../dist/release
    dockerfile: ../../deploy/Containerfile
  restart: on-failure
  # A node sizes itself by this limit. Allow at least 256m, plus the data that is in use.
  # mem_limit: 512m
  environment:
    QUORATE_REDIS: "[::]:6379"
    QUORATE_GRPC: "[::]:8081"
    QUORATE_POLICIES: /etc/quorate/policies/policies.yaml
    # A variable without a value is passed on if it is set. To back up to a directory, also mount that in every service.
    QUORATE_BACKUP:
    QUORATE_BACKUP_INTERVAL:
    QUORATE_BACKUP_RETENTION:
    AWS_ACCESS_KEY_ID:
    AWS_SECRET_ACCESS_KEY:
    AWS_SESSION_TOKEN:
    AWS_REGION:
    AWS_ENDPOINT_URL:
  healthcheck:
    test: wget -q -O /dev/null http://127.0.0.1:7777/readyz
    interval: 5s
    start_period: 30s

services:
  quorate-1:
    <<: *node
    ports: ["127.0.0.1:7777:7777", "127.0.0.1:6379:6379", "127.0.0.1:8081:8081"]
    volumes: ["data-1:/data", *policies]
  quorate-2:
    <<: *node
    ports: ["127.0.0.1:7778:7777", "127.0.0.1:6380:6379", "127.0.0.1:8082:8081"]
    volumes: ["data-2:/data", *policies]
  quorate-3:
    <<: *node
    ports: ["127.0.0.1:7779:7777", "127.0.0.1:6381:6379", "127.0.0.1:8083:8081"]
    volumes: ["data-3:/data", *policies]

  # Sends a new cluster its initial membership and exits. It never overrides a change made with `quorate members`.
  configure:
    <<: *node
    depends_on: [quorate-1, quorate-2, quorate-3]
    healthcheck:
      disable: true
    entrypoint: ["sh", "-ec"]
    command:
      - |
        # An empty node may just have lost its volume, so bootstrap only if no node has a membership yet.
        nodes='quorate-1 quorate-2 quorate-3'
        for node in $$nodes; do
          config=$$(quorate members --json --node $$node)
          if echo "$$config" | grep -q '"epoch":[1-9]'; then exit 0; fi
        done
        quorate members add $$nodes --node quorate-1

  # After `down --volumes`, run this instead of `up`. It starts the nodes without `configure`, and creates their cluster
  # from a backup. Options of `quorate restore`, such as --at, go at the end:
  #
  #     docker compose --project-name quorate --file deploy/compose.yaml run --rm restore s3://my-bucket/quorate
  restore:
    <<: *node
    profiles: [restore]
    depends_on: [quorate-1, quorate-2, quorate-3]
    restart: "no"
    healthcheck:
      disable: true
    entrypoint: ["quorate", "restore", "--members", "quorate-1,quorate-2,quorate-3"]

volumes:
  data-1:
  data-2:
  data-3:
