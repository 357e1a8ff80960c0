package certificates

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"

	"github.com/poplin-net/poplin/overlay/durable"
)

// loadIdentity returns the certificate that the proxy shows to its peers. Peers compare only its key, which is made once.
func loadIdentity(path string, log *slog.Logger) (tls.Certificate, error) {
	key, err := loadPeerKey(path, log)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("key for other proxies: %w", err)
	}

	template := &x509.Certificate{}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("certificate for other proxies: %w", err)
	}

	leaf, err := x509.ParseCertificate(der)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}, err
}

// loadPeerKey replaces a damaged key. That is safe, because peers learn the new fingerprint from the daemon.
func loadPeerKey(path string, log *slog.Logger) (ed25519.PrivateKey, error) {
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	if block, _ := pem.Decode(text); block != nil {
		parsed, _ := x509.ParsePKCS8PrivateKey(block.Bytes)
		if key, ok := parsed.(ed25519.PrivateKey); ok {
			return key, nil
		}
	}
	if err == nil {
		log.Warn("replacing the damaged key for other proxies", "file", path)
	}

	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	return key, durable.Replace(path, encodeKey(der))
}

func encodeKey(pkcs8 []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: pkcs8})
}

// fingerprint returns the digest of a certificate's public key, in the form of ingress.Report.
func fingerprint(c *x509.Certificate) string {
	sum := sha256.Sum256(c.RawSubjectPublicKeyInfo)
	return base64.RawStdEncoding.EncodeToString(sum[:])
}
