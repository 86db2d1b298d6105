services:
  db:
    image: localhost:5000/app:1
    environment: {GREETING: "${DB}"}
    ports: ["8001:80"]
    volumes: ["data:/data"]
  web:
    image: localhost:5000/app:1
    depends_on: [db]
    environment: {GREETING: "${WEB}"}
    ports: ["8002:80"]
    volumes: ["./site.conf:/etc/site.conf:ro", /cache]
  worker:
    image: localhost:5000/app:stable
    depends_on: [db]
    environment: {GREETING: "${WORKER}"}
    ports: ["8003:80"]
volumes:
  data:
