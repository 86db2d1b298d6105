package pgserver

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"os"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const (
	// certificateFile holds the server's private key and self-signed certificate. Neither leaves its node.
	certificateFile          = "tls.pem"
	certificateValidityYears = 100
)

func (s Server) requiresTLS() bool { return types.PostgreSQLTLS.In(s.In.Settings) == types.RequireTLS }

// tlsSettings returns the settings that turn TLS on, if the port is public or the model requires TLS. The user's own TLS settings are kept.
func (s Server) tlsSettings(all Settings) Settings {
	ownFiles := all["ssl_cert_file"] != "" || all["ssl_key_file"] != ""
	if !s.requiresTLS() {
		if public := len(s.In.Spec.Ports) > len(s.In.Spec.Closed); !public || s.image != nil || ownFiles || all["ssl"] != "" {
			return nil
		}
		if _, linked := s.linkedLibrarySuffix("libssl.so"); !linked { // a server built without OpenSSL would not start with ssl on
			return nil
		}
	}
	if ownFiles {
		return Settings{"ssl": "on"}
	}
	return Settings{"ssl": "on", "ssl_cert_file": s.Conf(certificateFile), "ssl_key_file": s.Conf(certificateFile)}
}

// prepareCertificate creates a self-signed certificate if the settings refer to it and no valid one exists.
func (s Server) prepareCertificate(all Settings) error {
	path := s.Conf(certificateFile)
	if all["ssl"] != "on" || all["ssl_key_file"] != path {
		return nil
	}
	if _, err := tls.LoadX509KeyPair(path, path); err != nil {
		text, err := newSelfSignedCertificate(s.In.Service)
		if err == nil {
			err = durable.WriteFile(path, text, 0o600)
		}
		if err != nil {
			return fmt.Errorf("make the certificate %s: %w", path, err)
		}
	}
	if s.Owner == nil {
		return nil
	}
	return os.Chown(path, s.Owner.UID, s.Owner.GID)
}

func newSelfSignedCertificate(name string) ([]byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: now.AddDate(0, 0, -1), NotAfter: now.AddDate(certificateValidityYears, 0, 0),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})...), err
}
