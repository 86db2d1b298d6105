package https

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/certs"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// The cluster's internal CA signs no HTTPS certificates, because browsers reject Ed25519, and they must not authenticate a node. Managers and workers
// have separate CAs: a node chooses its own host names, so with one CA a worker could pose as a manager and collect tokens. Both CAs are derived from
// the managers' key, so they need no storage, and change when that key does.

const (
	certificateLifetime       = 90 * 24 * time.Hour
	caValidityYears           = 100
	certificateBackdateMargin = time.Hour // certificates start this much in the past, for clients whose clocks are behind
	certificateSignTimeout    = 5 * time.Second
)

// Request asks for a listener's certificate. Without Key, it asks only for the CA certificates.
type Request struct {
	Key   []byte   `json:"key"` // the public key: P-256, uncompressed
	Names []string `json:"names"`
}

// Answer has the CA certificates and the signed listener certificate, in PEM format.
type Answer struct {
	api.Authorities
	Leaf string `json:"leaf"`
}

// CallSign asks a raft server to sign a certificate for the caller's HTTPS listener.
var CallSign = rpc.Call[Request, Answer]{Pattern: "POST /sign-https", From: rpc.Members, Idempotent: true}

// Issuer obtains and signs the certificates of the nodes' HTTPS listeners.
type Issuer struct {
	Node   string
	State  func() *state.State
	Leader func() string
	Keys   func(state.Cluster) ([][]byte, error) // returns the managers' keys, the current one first
	Peers  *rpc.Client
}

// Sign gets a certificate for this node, locally or from another node. Any raft server can sign, so it needs neither a quorum nor an upgraded leader.
func (i Issuer) Sign(ctx context.Context, req Request) (Answer, error) {
	answer, err := i.SignHere(i.Node, req)
	for _, node := range append([]string{i.Leader()}, state.SortedKeys(i.State().Cluster.Sealed)...) {
		if err != nil && node != "" && node != i.Node {
			try, cancel := context.WithTimeout(ctx, certificateSignTimeout)
			answer, err = rpc.Ask(try, CallSign, i.Peers, node, req)
			cancel()
		}
	}
	if err != nil {
		return answer, &api.Error{Code: api.CodeUnreachable, Message: "no manager node is available to sign a certificate for HTTPS: " + err.Error(), Hint: "A voting node with this release must be up; see isonomia members."}
	}
	return answer, nil
}

// SignHere signs a node's request locally, with the CA for that node's role (manager or worker).
func (i Issuer) SignHere(node string, req Request) (Answer, error) {
	s := i.State()
	if !s.IsMember(node) {
		return Answer{}, &api.Error{Code: api.CodeDenied, Message: "only members of the cluster can get certificates"}
	}
	keys, err := i.Keys(s.Cluster)
	if err != nil {
		return Answer{}, err
	}
	var answer Answer
	for role, text := range map[string]*string{state.RoleManager: &answer.Managers, state.RoleWorker: &answer.Workers} {
		ca, err := deriveAuthority(keys[0], s.Cluster, role, time.Now())
		if n := s.Nodes.At(node); err == nil && n.Role() == role && req.Key != nil {
			answer.Leaf, err = ca.sign(n.Name, req, time.Now())
		}
		if err != nil {
			return Answer{}, err
		}
		*text = encodeCertificate(ca.cert.Raw)
	}
	return answer, nil
}

type certificateAuthority struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// authorityName returns the CA's name, which changes with the cluster's key. So a node can tell from State that its certificate is outdated.
func authorityName(c state.Cluster, role string) string {
	return fmt.Sprintf("Isonomia %ss %.8x", role, sha256.Sum256(c.CA))
}

// deriveAuthority derives a role's CA from the managers' key, with identical bytes on every node. Users have installed these certificates, so the
// derivation must never change.
func deriveAuthority(secret []byte, c state.Cluster, role string, now time.Time) (ca certificateAuthority, err error) {
	scalar, err := hkdf.Key(sha256.New, secret, nil, "isonomia https ca "+role, sha256.Size)
	if err != nil {
		return ca, err
	}
	scalar[0] &= 0x7f // keeps the scalar below the order of the curve
	if ca.key, err = ecdsa.ParseRawPrivateKey(elliptic.P256(), scalar); err != nil {
		return ca, err
	}
	name := authorityName(c, role)
	id := sha256.Sum256([]byte(name))
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, SubjectKeyId: id[:20],
		NotBefore: c.Created.Add(-certificateBackdateMargin), NotAfter: c.Created.UTC().AddDate(caValidityYears, 0, 0),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	if certs.ClockWasAhead(template.NotBefore, now) { // the cluster was created by a clock set in the future, so clients would reject its start date; the CA's name and key stay the same
		template.NotBefore, template.SerialNumber = time.Unix(0, 0), big.NewInt(2)
	}
	der, err := x509.CreateCertificate(nil, template, template, ca.key.Public(), ca.key) // a nil random source makes the signature deterministic (RFC 6979)
	if err == nil {
		ca.cert, err = x509.ParseCertificate(der)
	}
	return ca, err
}

func (ca certificateAuthority) sign(node string, req Request, now time.Time) (string, error) {
	key, err := ecdsa.ParseUncompressedPublicKey(elliptic.P256(), req.Key)
	if err != nil || len(req.Names) == 0 || len(req.Names) > maxCertificateNames || slices.ContainsFunc(req.Names, isInvalidCertificateName) {
		return "", &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("a certificate needs a P-256 key, and 1 to %d host names or IP addresses", maxCertificateNames)}
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: node}, NotBefore: now.Add(-certificateBackdateMargin), NotAfter: now.Add(certificateLifetime),
		BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	for _, name := range req.Names {
		if ip := net.ParseIP(name); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, name)
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, ca.cert, key, ca.key)
	return encodeCertificate(der), err
}

func encodeCertificate(der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}
