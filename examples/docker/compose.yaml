# docker compose up -d, on every host that should run it. docs/guides/compose.md explains the settings.
services:
  web:
    image: nginx:alpine
    network_mode: poplin
    dns: 10.96.0.10
    labels:
      app: web
      poplin/port.http: "80"
  # It shares the address of web, and reaches it at localhost.
  check:
    image: busybox
    network_mode: service:web
    command: sh -c 'while wget -qO /dev/null http://localhost/; do sleep 60; done'
