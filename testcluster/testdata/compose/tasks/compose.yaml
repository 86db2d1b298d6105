x-app: &app
  image: localhost:5000/tasks:1
  restart: unless-stopped
  environment:
    - RELEASE=${RELEASE:-first}
    - DATABASE_URL=postgres://postgres:${POSTGRES_PASSWORD}@db/tasks
    - REDIS_URL=redis://:${REDIS_PASSWORD}@task_queue
  volumes:
    - media:/media
  networks: [back]
  depends_on:
    migrate:
      condition: service_completed_successfully
    task_queue:
      condition: service_healthy

services:
  nginx:
    image: localhost:5000/nginx:1
    restart: unless-stopped
    ports:
      - "8081:80"
    volumes:
      - ./nginx.conf:/etc/nginx/conf.d/default.conf:ro
      - media:/srv/media:ro
    networks: [front]
    depends_on: [web]

  web:
    <<: *app
    networks: [front, back]
    healthcheck:
      test: [CMD, curl, -fs, "http://localhost:8000"]
      interval: 5s
      start_period: 2m

  worker:
    <<: *app
    command: python3 tasks.py work
    init: true

  migrate:
    <<: *app
    command: python3 tasks.py migrate
    restart: "no"
    depends_on:
      db:
        condition: service_healthy

  db:
    image: localhost:5000/postgres:1
    restart: unless-stopped
    shm_size: 128mb
    env_file: .env
    volumes:
      - pgdata:/var/lib/postgresql/data
      - ./initdb:/docker-entrypoint-initdb.d
    networks: [back]
    healthcheck:
      test: [CMD-SHELL, pg_isready -h localhost -U postgres]
      interval: 5s
      start_period: 2m

  task_queue:
    image: localhost:5000/redis:1
    restart: unless-stopped
    command: redis-server --appendonly yes --requirepass ${REDIS_PASSWORD}
    networks: [back]
    healthcheck:
      test: [CMD, redis-cli, -a, "${REDIS_PASSWORD}", ping]
      interval: 5s

networks:
  front:
  back:

volumes:
  media:
  pgdata:

x-isonomia:
  copies: 2
  backups: {every: 1h, take_over: 10s, freeze: true}
