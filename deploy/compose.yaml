# A three-node cluster on one machine, with one volume per node. After `npm run release`:
#
#     docker compose --project-name quorate --file deploy/compose.yaml up --build
#     curl -d 5 http://127.0.0.1:7777/counter/apples

x-node: &node
  image: quorate
  build:
    context: ../dist/release
    dockerfile: ../../deploy/Containerfile
  restart: on-failure
  healthcheck:
    test: wget -q -O /dev/null http://127.0.0.1:7777/readyz
    interval: 5s
    start_period: 30s

services:
  quorate-1:
    <<: *node
    ports: ["127.0.0.1:7777:7777"]
    volumes: ["data-1:/data"]
  quorate-2:
    <<: *node
    ports: ["127.0.0.1:7778:7777"]
    volumes: ["data-2:/data"]
  quorate-3:
    <<: *node
    ports: ["127.0.0.1:7779:7777"]
    volumes: ["data-3:/data"]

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

volumes:
  data-1:
  data-2:
  data-3:
