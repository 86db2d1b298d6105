# On several hosts this is the compose.override.yaml.
services:
  web:
    image: ./psql.tar
    depends_on: [db]
    environment:
      DATABASE_URL: postgres://album:hush-hush@db/album
  db:
    image: ./postgres.tar
    environment: {POSTGRES_USER: album, POSTGRES_PASSWORD: hush-hush}
    volumes: ["pgdata:/var/lib/postgresql/data"]
    configs: [{source: schema, target: /docker-entrypoint-initdb.d/schema.sql}]
    x-isonomia:
      database: {replicas: 1}
configs:
  schema: {content: "CREATE TABLE uploads (name text PRIMARY KEY);"}
volumes:
  pgdata:
