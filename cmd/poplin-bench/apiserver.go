//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sync/errgroup"
)

// apiServer is kube-apiserver with its etcd, in the namespace of the network.
type apiServer struct {
	programs   string // directory
	kubeconfig string
	url, token string
	client     *http.Client
}

// startAPIServer starts an API server with one Node. It ends with the namespaces.
func startAPIServer(ctx context.Context, w *network, programs string) (*apiServer, error) {
	dir, err := os.MkdirTemp(w.dir, "api")
	if err != nil {
		return nil, err
	}
	in := func(name string) string { return filepath.Join(dir, name) }

	port := w.ports(3)
	clients, peers := fmt.Sprint("http://127.0.0.1:", port+1), fmt.Sprint("http://127.0.0.1:", port+2)
	url := fmt.Sprintf("https://%s:%d", serverAddress, port)
	a := &apiServer{programs: programs, kubeconfig: in("kubeconfig"), url: url, token: rand.Text()}
	if err := a.writeCredentials(dir); err != nil {
		return nil, err
	}

	_, err = startProcess(dir, nil, filepath.Join(programs, "etcd"), "--data-dir="+in("etcd"), "--unsafe-no-fsync",
		"--listen-client-urls="+clients, "--advertise-client-urls="+clients, "--listen-peer-urls="+peers)
	if err != nil {
		return nil, err
	}

	server, err := startProcess(dir, nil, filepath.Join(programs, "kube-apiserver"), "--etcd-servers="+clients,
		"--bind-address="+serverAddress, "--advertise-address="+serverAddress, fmt.Sprint("--secure-port=", port),
		"--tls-cert-file="+in("cert"), "--tls-private-key-file="+in("key"), "--token-auth-file="+in("tokens"),
		"--service-account-issuer=bench", "--service-account-key-file="+in("key"), "--service-account-signing-key-file="+in("key"),
		"--service-cluster-ip-range=10.96.0.0/16", "--endpoint-reconciler-type=none")
	if err != nil {
		return nil, err
	}
	if err := server.await(ctx, func() bool { return a.send(ctx, http.MethodGet, "/readyz", "") == nil }); err != nil {
		return nil, err
	}

	node := "metadata: {name: node-1}\nstatus: {addresses: [{type: InternalIP, address: " + firstNode.String() + "}]}"
	return a, a.send(ctx, http.MethodPost, "/api/v1/nodes", node)
}

// writeCredentials writes the files with which server and clients trust each other, and creates a client.
func (a *apiServer) writeCredentials(dir string) error {
	err := shell(dir, "openssl req -x509 -newkey rsa:2048 -nodes -keyout key -out cert -subj /CN=bench "+
		"-addext subjectAltName=IP:"+serverAddress)
	if err != nil {
		return err
	}

	certificate, err := os.ReadFile(filepath.Join(dir, "cert"))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(certificate)
	a.client = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}}

	kubeconfig := fmt.Sprintf(`current-context: bench
contexts: [{name: bench, context: {cluster: bench, user: bench}}]
clusters: [{name: bench, cluster: {server: %q, certificate-authority: cert}}]
users: [{name: bench, user: {token: %q}}]
`, a.url, a.token)
	return errors.Join(err,
		os.WriteFile(a.kubeconfig, []byte(kubeconfig), 0o600),
		os.WriteFile(filepath.Join(dir, "tokens"), []byte(a.token+",bench,bench,system:masters\n"), 0o600))
}

// load creates the services from the text of Poplin's files.
func (a *apiServer) load(ctx context.Context, s size) error {
	files := s.documents(firstNode)
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(16)

	for i := range s.services {
		if i%namespaceSize == 0 {
			if err := a.send(ctx, http.MethodPost, "/api/v1/namespaces", "metadata: {name: "+namespaceOf(i)+"}"); err != nil {
				return errors.Join(group.Wait(), err)
			}
		}

		service, slice, _ := strings.Cut(files[serviceFile(i)], "---\n")
		group.Go(func() error {
			return errors.Join(
				a.send(ctx, http.MethodPost, "/api/v1/namespaces/"+namespaceOf(i)+"/services", service),
				a.send(ctx, http.MethodPost, slicesPath(i), slice))
		})
	}
	return group.Wait()
}

// replaceSlice replaces the EndpointSlice of a service with the one in its file.
func (a *apiServer) replaceSlice(ctx context.Context, service int, file string) error {
	_, slice, _ := strings.Cut(file, "---\n")
	return a.send(ctx, http.MethodPut, slicesPath(service)+"/"+serviceName(service), slice)
}

func slicesPath(service int) string {
	return "/apis/discovery.k8s.io/v1/namespaces/" + namespaceOf(service) + "/endpointslices"
}

// send sends a request with a YAML document.
func (a *apiServer) send(ctx context.Context, method, path, document string) error {
	request, err := http.NewRequestWithContext(ctx, method, a.url+path, strings.NewReader(document))
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+a.token)
	request.Header.Set("Content-Type", "application/yaml")

	response, err := a.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	text, err := io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%s %s: %s: %s", method, path, response.Status, text)
	}
	return err
}
