version: "3.8"
services:
  wiki:
    image: localhost:5000/wiki:1
    container_name: my_wiki
    hostname: pages
    restart: unless-stopped
    ports:
      - "${PORT:-8082}:80"
    environment:
      - PUID
      - RELEASE=${RELEASE:-first}
    volumes:
      - ./data:/data
    tmpfs: /tmp
    secrets: [admin_password]

secrets:
  admin_password:
    file: ./admin_password.txt

x-isonomia:
  copies: 2
  backups: {every: 1h, take_over: 10s}
