//go:build linux

package main

import (
	"context"
	"encoding/json"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/companion"
	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema"
)

// All proxies have one site with the same certificate. They take turns between two endpoints, keep up to 256 idle
// connections to each, set the X-Forwarded-* headers, and write no access log. DIR is the directory of the run.

var benchTable = ingress.Table{
	Version: "1", Class: "poplin",
	Routes: []ingress.Route{
		{Document: "default/web", Host: "localhost", Match: schema.MatchPrefix, Path: "/", Backend: "web"},
		{Document: "default/admin", Host: protectedHost, Match: schema.MatchPrefix, Path: "/", Backend: "web", Options: protectedOptions},
		{Document: "default/web", Host: "localhost", Match: schema.MatchPrefix, Path: "/files", Backend: "files"},
	},
	Backends: map[string][]ingress.Endpoint{
		"web": {
			{Address: netip.MustParseAddrPort("127.0.0.1:9000"), Weight: 1},
			{Address: netip.MustParseAddrPort("127.0.0.1:9001"), Weight: 1},
		},
		"files": {{Address: netip.MustParseAddrPort(filesAddress), Weight: 1}},
	},
	Certificates: []ingress.Certificate{{Name: "localhost", Secret: "web"}},
}

const caddyfile = `{
	admin off
	auto_https off
}
(web) {
	reverse_proxy /files ` + filesAddress + `
	reverse_proxy 127.0.0.1:9000 127.0.0.1:9001 {
		lb_policy round_robin
		transport http {
			compression off
			keepalive_idle_conns_per_host 256
		}
	}
}
http://localhost:8080 {
	import web
}
https://localhost:8443 {
	tls DIR/certificates/web/tls.crt DIR/certificates/web/tls.key
	import web
}
`

// nginxStart makes nginx a single process, which does the work of one worker.
const nginxStart = `daemon off;
master_process off;
events { worker_connections 4096; }
http {
	access_log off;
	keepalive_requests 100000000;
	client_body_temp_path DIR; proxy_temp_path DIR; fastcgi_temp_path DIR; uwsgi_temp_path DIR; scgi_temp_path DIR;
`

const nginxProxy = nginxStart + `
	upstream web { server 127.0.0.1:9000; server 127.0.0.1:9001; keepalive 512; keepalive_requests 100000000; }
	server {
		listen 9080;
		listen 9443 ssl http2;
		server_name localhost;
		ssl_protocols TLSv1.2 TLSv1.3;
		ssl_certificate DIR/certificates/web/tls.crt;
		ssl_certificate_key DIR/certificates/web/tls.key;
		location / {
			proxy_pass http://web;
			proxy_http_version 1.1;
			proxy_set_header Connection "";
			proxy_set_header Host $http_host;
			proxy_set_header X-Forwarded-For $remote_addr;
			proxy_set_header X-Forwarded-Host $http_host;
			proxy_set_header X-Forwarded-Proto $scheme;
		}
		location /files { # with larger buffers than by default, and without temporary files
			proxy_pass http://` + filesAddress + `;
			proxy_http_version 1.1;
			proxy_buffer_size 32k;
			proxy_buffers 8 32k;
			proxy_max_temp_file_size 0;
			proxy_request_buffering off;
			client_body_buffer_size 256k;
			client_max_body_size 0;
		}
	}
}
`

const pageSize = 1024

// nginxEndpoints answers each request with PAGE, which has pageSize bytes.
const nginxEndpoints = nginxStart + `
	server { listen 127.0.0.1:9000; listen 127.0.0.1:9001; return 200 PAGE; }
}
`

func nginxCommand(dir, name string) []string {
	path := filepath.Join(dir, name)
	return []string{"nginx", "-e", "stderr", "-c", path + ".conf", "-g", "pid " + path + ".pid;"}
}

// configureProxies writes the certificate and the configurations. It plays the daemon of poplin-ingress until ctx ends.
func (b *bench) configureProxies(ctx context.Context) error {
	variables := strings.NewReplacer("DIR", b.dir, "PAGE", strings.Repeat("x", pageSize))
	for name, text := range map[string]string{"Caddyfile": caddyfile, "proxy.conf": nginxProxy, "endpoints.conf": nginxEndpoints} {
		if err := os.WriteFile(filepath.Join(b.dir, name), []byte(variables.Replace(text)), 0o644); err != nil {
			return err
		}
	}

	if err := b.writePasswords(); err != nil {
		return err
	}

	b.background.Go(func() {
		if err := companion.Serve(ctx, b.dir, ingress.Program, http.HandlerFunc(serveBenchTable)); err != nil {
			progress("%v", err)
		}
	})

	return shell(b.dir, `mkdir -p certificates/web; cd certificates/web
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key -out tls.crt \
			-subj /CN=localhost -addext subjectAltName=DNS:localhost`)
}

func serveBenchTable(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.Method != http.MethodGet: // a report
	case r.FormValue("after") == benchTable.Version:
		<-r.Context().Done()
	default:
		_ = json.NewEncoder(w).Encode(benchTable) // the proxy asks again
	}
}
