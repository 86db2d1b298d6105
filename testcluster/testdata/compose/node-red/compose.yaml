# Shaped like the file of Node-RED's manual: no restart policy. The health check is the image's.
services:
  node-red:
    image: localhost:5000/node-red:${TAG:-1}
    networks: [flows]
    ports: ["1880:1880"]
    environment:
      TZ: Europe/Athens
    volumes: ["data:/data"]

networks:
  flows:

volumes:
  data:
