package web

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
)

// addCertificates tells a proxy which certificates it needs, and where it orders them.
func (r lastRound) addCertificates(t *ingress.Table, class *schema.IngressClass) {
	c := r.config()
	for _, certificate := range certificatesOf(c, class) {
		t.Certificates = append(t.Certificates, ingress.Certificate{
			Name: certificate.Name, Secret: certificate.Secret, SecretIsShared: certificate.SecretIsShared,
			Retry: r.retries[certificate.Name],
		})
	}
	if settings := c.Cluster.Ingress; settings.ACMEServer != "" && class.Challenge != schema.ChallengeNone {
		t.ACME = ingress.ACME{
			Server: settings.ACMEServer, Email: settings.ACMEEmail, Reissue: settings.ACMEReissue,
			DNS: class.Challenge == schema.ChallengeDNS,
		}
	}
}

func certificatesOf(c *schema.Config, class *schema.IngressClass) []schema.RouteCertificate {
	return slices.DeleteFunc(slices.Clone(c.Certificates), func(r schema.RouteCertificate) bool { return r.Class != class.Name })
}

// RetryCertificates implements api.Backend. The request reaches the proxies of this node in their tables, and
// they tell their peers. It serves the classes that have a proxy here even if it returns an error about the others.
func (p *Proxies) RetryCertificates(names []string) error {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.local == nil {
		return errors.New("the node has not joined the cluster yet: try again in a few seconds")
	}
	c := p.lastRound.config()
	wanted, err := orderedCertificates(c, names)
	if err != nil {
		return err
	}

	retries := map[string]time.Time{}
	for _, certificate := range c.Certificates {
		retries[certificate.Name] = p.lastRound.retries[certificate.Name]
	}
	isHere := map[string]bool{}
	for _, local := range p.local {
		isHere[local.table.Class] = isHere[local.table.Class] || local.isRunning()
	}

	var missed []error
	for class, certificates := range wanted {
		if !isHere[class] {
			missed = append(missed, p.lastRound.elsewhereError(class))
			continue
		}
		for _, name := range certificates {
			retries[name] = time.Now().UTC()
		}
	}

	p.lastRound.retries = retries
	wake.Signal(p.prepared)

	if len(missed) > 0 && len(missed) < len(wanted) {
		return fmt.Errorf("only the proxies of this node's classes retry: %w", errors.Join(missed...))
	}
	return errors.Join(missed...)
}

// orderedCertificates returns the given names by the classes that order them. Without names, it returns all.
func orderedCertificates(c *schema.Config, names []string) (map[string][]string, error) {
	settings := &c.Cluster.Ingress
	byClass := map[string][]string{}
	unknown := slices.Clone(names)

	for _, certificate := range c.Certificates {
		matches := func(name string) bool { return strings.EqualFold(strings.TrimSuffix(name, "."), certificate.Name) }
		isOrdered := settings.ACMEServer != "" && settings.Class(certificate.Class).Challenge != schema.ChallengeNone

		if isOrdered && (len(names) == 0 || slices.ContainsFunc(names, matches)) {
			byClass[certificate.Class] = append(byClass[certificate.Class], certificate.Name)
			unknown = slices.DeleteFunc(unknown, matches)
		}
	}

	switch {
	case len(unknown) > 0:
		message := fmt.Sprintf("no ingress class orders a certificate for %q; see poplin status routes", unknown[0])
		return nil, &api.UnknownError{Message: message}
	case len(byClass) == 0:
		return nil, &api.UnknownError{Message: "no ingress class orders certificates"}
	}
	return byClass, nil
}

// elsewhereError names the other nodes with a proxy of a class.
func (r lastRound) elsewhereError(class string) error {
	var nodes []string
	for _, pod := range podsOf(r.config(), r.config().Cluster.Ingress.Class(class)) {
		if pod.NodeName != r.in.Node {
			nodes = append(nodes, pod.NodeName)
		}
	}

	if nodes == nil {
		return fmt.Errorf("no proxy of the ingress class %s runs; see poplin status", class)
	}
	return fmt.Errorf("no proxy of the ingress class %s runs on this node: run the command on %s",
		class, strings.Join(nodes[:min(len(nodes), 5)], " or "))
}
