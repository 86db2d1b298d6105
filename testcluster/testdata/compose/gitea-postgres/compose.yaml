# Shaped like the sample in Docker's awesome-compose: no depends_on, no health check, and no SSH.
services:
  gitea:
    image: localhost:5000/gitea:${TAG:-1}
    restart: unless-stopped
    ports: ["3000:3000"]
    environment:
      DB_TYPE: postgres
      DB_HOST: db:5432
      DB_NAME: forge
      DB_USER: smith
      DB_PASSWD: of-the-smith
    volumes: ["git:/data"]

  db:
    image: localhost:5000/postgres:1
    restart: unless-stopped
    expose: [5432]
    environment:
      POSTGRES_DB: forge
      POSTGRES_USER: smith
      POSTGRES_PASSWORD: of-the-smith
    volumes: ["db:/var/lib/postgresql/data"]

volumes:
  git:
  db:
