services:
  web:
    image: busybox
    command: httpd -f -h /www
    init: true
    restart: unless-stopped
    network_mode: poplin
    labels: {app: site}
    volumes: ["./www:/www:ro"]
