x-common: &common
  image: localhost:5000/app:1
  command: [sh, /script, serve]
  configs: [script]
  environment: {PATIENCE: "${PATIENCE:-20}"} # seconds for each call
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 1ms}}
services:
  proxy:
    <<: *common
    hostname: proxy
    networks: [front]
    ports: ["8080:80"]
    x-isonomia: {placement: {nodes: n1}}
  app:
    <<: *common
    hostname: app
    networks: [front, back]
    x-isonomia: {placement: {nodes: "${SECOND_NODE:-n1}"}}
  db:
    <<: *common
    hostname: db
    networks: {back: {ipv4_address: 172.20.0.100}}
    ports: ["127.0.0.1:5432:80"]
    x-isonomia: {placement: {nodes: n1}}
  queue:
    <<: *common
    hostname: queue
    networks: [back, sandbox]
    x-isonomia: {placement: {nodes: "${THIRD_NODE:-n1}"}}
  converter:
    <<: *common
    hostname: converter
    networks: [sandbox]
    x-isonomia: {placement: {nodes: "${SECOND_NODE:-n1}"}}
networks:
  front:
  back: {ipam: {config: [{subnet: 172.20.0.0/24}]}}
  sandbox: {internal: true}
configs:
  script: {file: script.sh}
