# The project of BenchmarkWholePath. Docker ignores x-isonomia, and also runs the service of the profile.
services:
  pages:
    image: localhost:5000/nginx:1
    volumes: ["./site:/etc/nginx/conf.d:ro"]
    x-isonomia:
      ingress: {host: shop.example.org, port: 80}

  app:
    image: localhost:5000/tasks:1
    command: gunicorn --bind :8000 --workers 2 --threads 4 --pythonpath /rows rows:app
    volumes: ["./app:/rows:ro"]
    depends_on:
      db: {condition: service_healthy}
    x-isonomia:
      ingress: {host: shop.example.org, path: /rows, port: 8000}

  db:
    image: localhost:5000/postgres:1
    environment: {POSTGRES_PASSWORD: benchmark}
    healthcheck:
      test: [CMD-SHELL, pg_isready -h localhost -U postgres]
      interval: 5s
      start_period: 2m

  caddy:
    profiles: [docker]
    image: localhost:5000/nginx:1
    command: /caddy run --config /Caddyfile
    stop_signal: SIGTERM
    ports: ["443:443"]
    volumes: ["../caddy:/caddy:ro", "./Caddyfile:/Caddyfile:ro"]
