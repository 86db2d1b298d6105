name: guestbook
services:
  web:
    image: ./guestbook.tar # make-image.sh writes this archive; usually an image comes from a registry
    environment:
      TITLE: My guestbook
    volumes: ["entries:/data"]
    x-isonomia:
      ingress: {host: guestbook.localhost, port: 8080}
volumes:
  entries:
