name: album
x-isonomia:
  copies: 2
  backups: {every: 1h, take_over: 20s}
services:
  web:
    image: ./busybox.tar
    init: true
    command: httpd -f -p 8000 -h /www
    environment:
      API_TOKEN: ${API_TOKEN}
    volumes:
      - ./www:/www:ro
      - uploads:/uploads
      - /var/cache # state of the service itself, which a snapshot stops
    x-isonomia:
      ingress: {host: album.example.org, port: 8000}
volumes:
  uploads:
