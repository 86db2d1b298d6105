# Shaped like the basic file of Gitea's manual: two ports, and the data in a directory that does not exist yet.
services:
  server:
    image: localhost:5000/gitea:${TAG:-1}
    container_name: gitea
    restart: always
    networks: [forge]
    ports: ["3000:3000", "222:22"]
    volumes:
      - ./gitea:/data
      - /etc/localtime:/etc/localtime:ro

networks:
  forge: {external: false}
