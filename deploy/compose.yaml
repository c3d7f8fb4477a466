# Three nodes on one machine, with their data in volumes. After `npm run release`:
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

  # Tells a new cluster its nodes, and ends. Later changes are made with `quorate members`, and stay.
  configure:
    <<: *node
    depends_on: [quorate-1, quorate-2, quorate-3]
    healthcheck:
      disable: true
    environment:
      QUORATE_NODE: quorate-1
    entrypoint: ["sh", "-ec"]
    command:
      - |
        config=$$(quorate members --json)
        case $$config in
          *'"epoch":0,'*) quorate members add quorate-1 quorate-2 quorate-3 ;;
        esac

volumes:
  data-1:
  data-2:
  data-3:
