# docker compose -p shop up -d
x-pod: &pod
  network_mode: poplin
  dns: 10.96.0.10
x-namespace: &namespace
  poplin/namespace: ${COMPOSE_PROJECT_NAME:?set it to the namespace}

services:
  web:
    <<: *pod
    labels: {<<: *namespace, app: web}
    image: nginx:alpine
    command: sh /etc/nginx/conf.d/run
    volumes: ["./web:/etc/nginx/conf.d:ro"]
  app:
    <<: *pod
    labels: {<<: *namespace, app: app}
    image: busybox
    command: sh /app/run
    volumes: ["./app:/app:ro"]
  db:
    <<: *pod
    labels: {<<: *namespace, app: db}
    image: redis:alpine
