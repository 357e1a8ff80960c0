services:
  web:
    image: busybox
    command: httpd -f -h /www
    init: true
    restart: unless-stopped
    labels: {app: shop}
    volumes: ["./www:/www:ro"]
    healthcheck: {test: "wget -qO /dev/null http://127.0.0.1/"}
