# docker compose up -d, on every host
x-pod: &pod
  network_mode: poplin
  dns: 10.96.0.10
  restart: unless-stopped

services:
  caddy:
    <<: *pod
    image: caddy:alpine
    ports: ["80:80", "443:443", "443:443/udp"]
    volumes: ["./Caddyfile:/etc/caddy/Caddyfile:ro", "certificates:/data"]
  # An endpoint of the Service hello. It answers with the address of the client.
  hello:
    <<: *pod
    labels: {app: hello}
    image: caddy:alpine
    command: caddy respond --listen :8000 "hello {http.request.header.X-Forwarded-For}"

volumes:
  certificates:
